// Server-sent events: one at the start, and one whenever a lot has changed, on any instance.
import { lots } from '$lib/server/auction'
import type { RequestHandler } from './$types'

export const GET: RequestHandler = () => {
  const watch = lots.watch({ latest: true, lost: 'reset' })
  const events = new ReadableStream({
    // The page may have missed changes before it connected, or the store may have been restored from a backup.
    async start(stream) {
      await watch.ready()
      stream.enqueue('data: connected\n\n')
    },
    async pull(stream) {
      const { done } = await watch.next()
      if (!done) stream.enqueue('data: changed\n\n')
    },
    cancel: async () => void (await watch.return?.())
  })
  return new Response(events, { headers: { 'content-type': 'text/event-stream' } })
}
