// Service discovery: services register their addresses with a lease, and clients follow them with a mirror.
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from 'stretto'

const endpoints = (process.env['STRETTO_ENDPOINTS'] ?? '127.0.0.1:7001').split(',')

/** Keeps a service registered until it stops. In production, each service is a separate process. */
async function serve(name: string, address: string, stop: AbortSignal): Promise<void> {
  await using db = connect(endpoints)
  while (!stop.aborted) {
    try {
      // The client renews the lease. If the process dies, the entry is deleted after the ttl of 5 s.
      await using lease = await db.lease({ ttl: 5000 })
      await db.put(`services/${name}/${address}`, address, { lease })
      // A process that was paused or disconnected for too long loses its lease, and registers again.
      const end = AbortSignal.any([stop, lease.lost])
      if (!end.aborted) await once(end, 'abort')
    } catch (error) {
      console.error(`cannot register ${address}:`, error)
      await sleep(1000)
    }
  }
}

await using db = connect(endpoints)
await using services = await db.mirror({ prefix: 'services/mail/' })
const show = async (count: number): Promise<void> => {
  await new Promise<void>(resolve => services.on('change', () => services.size === count && resolve()))
  console.log('mail is served at', [...services].map(({ value }) => value).join(', '))
}

const [first, second] = [new AbortController(), new AbortController()]
const running = [serve('mail', '10.0.0.1:25', first.signal), serve('mail', '10.0.0.2:25', second.signal)]
await show(2)
first.abort()
await show(1)
second.abort()
await Promise.all(running)
