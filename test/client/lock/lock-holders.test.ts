// Who holds a lock: in errors and by `holders`. What a client held is free as soon as it has closed.
import t from 'tap'
import type { Held } from '../../../lib/client/client.ts'
import type { Client } from '../../../lib/client/kv-client.ts'
import type { LockKind } from '../../../lib/client/lock/holder.ts'
import type { AcquireOptions } from '../../../lib/client/lock/lease-guard.ts'
import { SimClients } from '../../helpers/sim/sim-clients.ts'

// The client prints each loss for which a test has taken no signal.
t.capture(console, 'error')

const origin = { host: 'web-3', pid: 4711 }

type Acquire = (db: Client, name: string, options?: AcquireOptions) => Promise<Held>

const acquiring: Readonly<Record<LockKind, Acquire>> = {
  lock: (db, name, options) => db.lock(name, options),
  semaphore: (db, name, options) => db.semaphore(name, 1).acquire(options),
  election: (db, name, options) => db.election(name).campaign('me', options)
}
const kinds = Object.entries(acquiring) as [LockKind, Acquire][]

void t.test('an error names the client that holds a lock, a permit or the leadership', async t => {
  const sim = await new SimClients(1).awaitBootstrap()
  const [holder, other] = [sim.client(origin), sim.client()]
  for (const [kind, acquire] of kinds) {
    const { fencingToken } = await sim.end(acquire(holder.db, 'job'))
    const who = `'${holder.name}' on web-3, process 4711`
    t.match(await sim.rejection(acquire(other.db, 'job', { wait: 0 })), {
      code: 'CONDITION_FAILED',
      fate: 'not-applied',
      message: `the ${kind} 'job' is held by another client: ${who}`
    })
    t.match(await sim.rejection(acquire(other.db, 'job', { wait: 300 })), {
      code: 'TIMED_OUT',
      fate: 'not-applied',
      message: `the ${kind} 'job' is still held by another client after 300 ms: ${who}`
    })
    const found = { client: holder.name, ...origin, fencingToken }
    t.match(await sim.end(other.db.holders(kind, 'job')), [found])
    t.same(await sim.end(other.db.holders(kind, 'other')), [])
  }
  t.match(await sim.end(other.db.election('job').leader()), { value: 'me' }, 'its value is that of the caller')
  t.match(await sim.rejection(other.db.holders('key' as LockKind, 'job')), { code: 'BAD_REQUEST' })
})

void t.test('all holders of a semaphore are known, and an error names three', async t => {
  const sim = await new SimClients(2).awaitBootstrap()
  const clients = Array.from({ length: 5 }, (_, at) => sim.client({ host: `web-${at}` }))
  for (const { db } of clients) await sim.end(db.semaphore('api', 5).acquire())
  const other = sim.client()
  t.same(
    (await sim.end(other.db.holders('semaphore', 'api'))).map(({ host }) => host),
    ['web-0', 'web-1', 'web-2', 'web-3', 'web-4']
  )
  t.match(await sim.rejection(other.db.semaphore('api', 5).acquire({ wait: 0 })), {
    message: /: '\w+' on web-0; '\w+' on web-1; '\w+' on web-2; 2 more$/
  })
})

void t.test('clients that describe themselves wait in one queue with those of older versions', async t => {
  const sim = await new SimClients(3).awaitBootstrap()
  const clients = Array.from({ length: 6 }, (_, at) => sim.client(at % 2 === 0 ? null : origin))
  for (const [kind, acquire] of kinds) {
    const order: string[] = []
    const first = await sim.end(acquire(clients[0]!.db, 'job'))
    const work: Promise<void>[] = []
    for (const { db, name } of clients) {
      work.push(
        acquire(db, 'job').then(held => {
          order.push(name)
          return held.release()
        })
      )
      await sim.rest(50)
    }
    await sim.end(first.release())
    await sim.end(Promise.all(work))
    t.same(
      order,
      clients.map(({ name }) => name),
      kind
    )
  }
  const held = await sim.end(clients[0]!.db.lock('job'))
  t.match(await sim.rejection(clients[1]!.db.lock('job', { wait: 0 })), { message: /another client: lease \d+$/ })
  await sim.end(held.release())
})

void t.test('the name of a lock can be as long as before', async t => {
  const sim = await new SimClients(4).awaitBootstrap()
  const { db } = sim.client(origin)
  for (const length of [8000, 8100, 8170]) {
    const lock = await sim.end(db.lock('x'.repeat(length)))
    t.match(await sim.end(db.put('fenced', '1', { fencing: lock })), { revision: lock.fencingToken + 1 })
    await sim.end(lock.release())
  }
})

void t.test('when a client has closed, the next one gets what it held', async t => {
  const sim = await new SimClients(5).awaitBootstrap()
  for (const [kind, acquire] of kinds) {
    const [holder, waiting, next] = [sim.client(), sim.client(), sim.client()]
    const held = await sim.end(acquire(holder.db, 'job', { ttl: 60_000 }))
    void acquire(waiting.db, 'job', { ttl: 60_000 }).catch(() => {})
    await sim.rest(200)
    const acquired = acquire(next.db, 'job')
    await sim.rest(200)
    const before = sim.now
    const write = holder.db.put(`written/${kind}`, '1', { fencing: held })
    await sim.end(Promise.all([holder.db.close(), waiting.db.close()]))
    t.ok(held.signal.aborted)
    await sim.end(write)
    await sim.end((await sim.end(acquired)).release())
    t.ok(sim.now - before < 1000, `${kind}: after ${sim.now - before} ms`)
  }
})

void t.test('a lease of the caller lasts for its ttl after the client has closed', async t => {
  const sim = await new SimClients(6).awaitBootstrap()
  const [one, two] = [sim.client(), sim.client()]
  const { id } = await sim.end(one.db.lease({ ttl: 60_000 }))
  await sim.end(one.db.close())
  t.match(await sim.end(two.db.leases.ttl(id)), { ttl: 60_000 })
})
