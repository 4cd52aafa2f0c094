// Runs the mail worker of this instance, and stops it before the node.
import type { QueueWorker } from 'stretto/queue'
import { building } from '$app/environment'
import { mails } from '$lib/server/auction'
import { store } from '$lib/server/store'

const running = globalThis as { worker?: QueueWorker }

if (!building) {
  // `vite dev` would otherwise keep a worker with the old handler.
  await running.worker?.stop()
  const worker = mails.work(({ data }) => console.log(`mail to ${data.to}: ${data.text}`), { concurrency: 8 })
  running.worker = worker
  process.once('sveltekit:shutdown', async () => {
    await worker.stop({ timeout: '15s', awaitOthers: true })
    await store?.stop()
    process.exit()
  })
}
