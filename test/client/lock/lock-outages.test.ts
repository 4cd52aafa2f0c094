// A call that only waits for a lock, a permit or a leadership outlasts any outage. In virtual time.
import { t } from 'tap'
import { type AcquireOptions, type Held, StrettoError } from '../../../lib/client/client.ts'
import type { Client } from '../../../lib/client/kv-client.ts'
import { byCreation, WaitQueue } from '../../../lib/client/lock/wait-queue.ts'
import { freshSeeds } from '../../helpers/seeds.ts'
import { type SimClient, SimClients } from '../../helpers/sim/sim-clients.ts'

// The client prints each loss for which a test has taken no signal.
t.capture(console, 'error')

type Acquire = (db: Client, options?: AcquireOptions) => Promise<Held>

const kinds: Readonly<Record<string, Acquire>> = {
  lock: (db, options) => db.lock('l', options),
  semaphore: (db, options) => db.semaphore('s', 1).acquire(options),
  election: (db, options) => db.election('e').campaign('me', options)
}

/** `state` is `waits`, `holds` or the code of the error. */
function track(call: Promise<Held>): { state: string; held?: Held } {
  const tracked = { state: 'waits' }
  call.then(
    held => Object.assign(tracked, { state: 'holds', held }),
    (error: StrettoError) => (tracked.state = error.code)
  )
  return tracked
}

async function crashFor(sim: SimClients, ms: number, count = Infinity): Promise<void> {
  const nodes = sim.cluster.nodes.slice(0, count)
  for (const node of nodes) node.crash('power')
  await sim.rest(ms)
  for (const node of nodes) node.start()
}

async function cutOffFor(sim: SimClients, ms: number, clients: readonly SimClient[]): Promise<void> {
  const { nodes, memoryNetwork } = sim.cluster
  for (const { name } of clients) for (const { id } of nodes) memoryNetwork.cut(name, id)
  await sim.rest(ms)
  for (const { name } of clients) for (const { id } of nodes) memoryNetwork.heal(name, id)
}

const outages: Readonly<Record<string, typeof cutOffFor>> = {
  'all nodes are down': (sim, ms) => crashFor(sim, ms),
  'the majority is down': (sim, ms) => crashFor(sim, ms, 2),
  'the clients are cut off': cutOffFor,
  'the clients are paused': (sim, ms, clients) => {
    for (const client of clients) sim.halt(client, ms)
    return sim.rest(ms)
  }
}

for (const [name, outage] of Object.entries(outages)) {
  t.test(`waiters take over after a minute in which ${name}`, async t => {
    const sim = await new SimClients(1, name.includes('majority') ? 3 : 1).awaitBootstrap()
    const clients = await sim.clients(3)
    const [{ db }, ...others] = clients as [SimClient, ...SimClient[]]
    const holders = await sim.end(Promise.all(Object.values(kinds).map(acquire => acquire(db))))
    // The old keys of the waiters would outlast this test if nobody removed them.
    const queues = Object.values(kinds).map(acquire => others.map(other => track(acquire(other.db, { ttl: '50s' }))))
    await sim.rest(500)
    const { revision } = await sim.end(db.read('any'))
    await outage(sim, 60_000, clients)
    await sim.rest(20_000)
    for (const held of holders) t.match(held.signal.reason, { code: 'LOCK_LOST' })
    for (const waiters of queues) t.strictSame(waiters.map(({ state }) => state).toSorted(), ['holds', 'waits'])
    const keys = await sim.end(db.range().toArray())
    t.strictSame(
      keys.map(key => key.createRevision > revision),
      queues.flat().map(() => true),
      'each has one new key'
    )
  })
}

t.test('wait, signal and close end a call during the outage, and a new call fails', async t => {
  const sim = await new SimClients(2, 1).awaitBootstrap()
  const [{ db }, closing] = (await sim.clients(2)) as [SimClient, SimClient]
  await sim.end(db.lock('l', { ttl: '1h' }))
  const abort = new AbortController()
  const limited = ['30s', '70s'].map(wait => track(db.lock('l', { wait })))
  const ended = [db.lock('l', { signal: abort.signal }), closing.db.lock('l')].map(track)
  const states = (): string => [...limited, ...ended].map(({ state }) => state).join(' ')
  await sim.rest(500)
  sim.cluster.nodes[0]!.crash('power')
  const late = track(db.lock('l'))
  await sim.rest(29_000)
  t.equal(late.state, 'TIMED_OUT')
  t.equal(states(), 'waits waits waits waits')
  await sim.rest(1500)
  abort.abort({ code: 'aborted' })
  await sim.end(closing.db.close(), 10)
  await sim.rest(10)
  t.equal(states(), 'TIMED_OUT waits aborted LOCK_LOST')
  sim.cluster.nodes[0]!.start()
  await sim.rest(38_000)
  t.equal(limited[1]!.state, 'waits')
  t.equal(await sim.end(db.count()), 2, 'only the holder and that call have keys')
  await sim.rest(1500)
  t.equal(limited[1]!.state, 'TIMED_OUT', 'joining again does not extend the wait')
})

t.test('a revoked lease ends a waiter, also after it has joined again', async t => {
  for (const outageMs of [0, 15_000]) {
    const sim = await new SimClients(3, 1).awaitBootstrap()
    const { db } = sim.client()
    await sim.end(db.lock('l', { ttl: '1h' }))
    const waiter = track(db.lock('l'))
    await sim.rest(500)
    await crashFor(sim, outageMs)
    await sim.rest(5000)
    const [, waiting] = byCreation(await sim.end(db.range().toArray()))
    await sim.end(db.leases.revoke(waiting!.leaseId))
    await sim.rest(5000)
    t.equal(waiter.state, 'LOCK_LOST')
  }
})

t.test('a waiter that joins again outlasts temporary refusals, but not a final one', async t => {
  const sim = await new SimClients(5, 1).awaitBootstrap()
  const { db } = sim.client()
  await sim.end(db.lock('l', { ttl: '1h' }))
  const waiter = track(db.lock('l', { ttl: '1s' }))
  await sim.rest(500)
  const codes = (['OVERLOADED', 'NO_SPACE', 'SESSION_EXPIRED', 'LOCK_LOST', 'PERMISSION_DENIED'] as const).values()
  t.capture(WaitQueue.prototype, 'enter', () =>
    Promise.reject(new StrettoError(codes.next().value!, 'refused', { fate: 'not-applied' }))
  )
  await crashFor(sim, 2000)
  await sim.rest(10_000)
  t.equal(waiter.state, 'PERMISSION_DENIED')
})

t.test('an outage at any moment of taking a permit blocks nobody, and only a call that may wait retries', async t => {
  const outcomes = new Set<string>()
  for (let ms = 0; ms < 24; ms += 2) {
    const sim = await new SimClients(4, 1, undefined, { delayMsMin: 2, delayMsMax: 2 }).awaitBootstrap()
    const [{ db }] = (await sim.clients(1)) as [SimClient]
    const held = await sim.end(db.semaphore('s', 1).acquire())
    const waiter = track(db.semaphore('s', 1).acquire({ ttl: '1h' }))
    await sim.rest(100)
    held.release().catch(() => {})
    const impatient = track(db.semaphore('free', 1).acquire({ wait: 0 }))
    await sim.rest(ms)
    await crashFor(sim, 30_000)
    outcomes.add(impatient.state)
    await sim.rest(15_000)
    t.equal(waiter.state, 'holds', `after ${ms} ms`)
  }
  t.notOk(outcomes.has('waits'))
})

t.test('under random outages, each waiter holds once and alone, with a rising token', async t => {
  for (const seed of freshSeeds(2)) {
    const sim = await new SimClients(seed).awaitBootstrap()
    const random = sim.cluster.world.random('outages')
    const clients = await sim.clients(5)
    const violations: string[] = []
    const queues = Object.entries(kinds).map(([kind, acquire]) => {
      const holders: Held[] = []
      const hold = (held: Held): void => {
        if (holders.some(({ fencingToken }) => fencingToken >= held.fencingToken)) violations.push(`${kind}: token`)
        if (holders.some(isHeld)) violations.push(`${kind}: two holders`)
        holders.push(held)
      }
      for (const { db } of clients)
        acquire(db, { ttl: 1000 + random.below(4000) }).then(hold, error => violations.push(`${kind}: ${error}`))
      return holders
    })
    await sim.rest(500)
    for (let round = 0; round < 14; round++) {
      for (const holders of queues)
        holders
          .at(-1)
          ?.release()
          .catch(() => {})
      await sim.rest(round < 7 ? random.below(2 ** random.below(12)) : 6000)
      const outage = Object.values(outages)[random.below(4)]!
      if (round < 7) await outage(sim, random.below(15_000), clients.slice(random.below(5)))
    }
    t.strictSame([violations, queues.map(({ length }) => length)], [[], [5, 5, 5]], `seed ${seed}`)
  }
})

function isHeld(held: Held): boolean {
  try {
    held.check()
    return true
  } catch {
    return false
  }
}
