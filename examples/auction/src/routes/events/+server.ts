// Server-sent events: one whenever a lot has changed, on any instance.
import { lots } from '$lib/server/auction'
import type { RequestHandler } from './$types'

export const GET: RequestHandler = ({ request, url }) => {
  const after = Number(request.headers.get('last-event-id') ?? url.searchParams.get('after'))
  const watch = lots.watch({ fromRevision: after + 1, latest: true })
  const events = new ReadableStream({
    async pull(stream) {
      const { done, value } = await watch.next()
      if (!done) stream.enqueue(`id: ${value.revision}\ndata: changed\n\n`)
    },
    cancel: async () => void (await watch.return?.())
  })
  return new Response(events, { headers: { 'content-type': 'text/event-stream' } })
}
