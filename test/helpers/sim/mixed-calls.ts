// Two clients make bursts of every kind of call, which end in every way. Afterwards all accounts must be settled.
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { sleep } from '../../../lib/base/process/sleep.ts'
import { Random } from '../../../lib/base/random.ts'
import type { Client } from '../../../lib/client/kv-client.ts'
import { type SimClient, SimClients } from './sim-clients.ts'

interface CallTerms {
  readonly db: Client
  readonly options: { readonly timeout: number; readonly signal: AbortSignal }
  readonly key: string
  readonly pause: () => Promise<void>
}

const large = 'x'.repeat(150_000)
const compacted = 3
const future = 1_000_000

/** Takes a few items slowly, and leaves the others unread. */
async function takeSome(items: AsyncIterable<unknown>, pause: CallTerms['pause']): Promise<void> {
  let count = 0
  for await (const _ of items) {
    if (++count === 4) return
    await pause()
  }
}

function transactSlowly({ db, options, pause }: CallTerms): Promise<void> {
  return db.transact(async tx => {
    await tx.get('contended')
    await pause()
    tx.put('contended', 'slow')
  }, options)
}

const smallCalls: readonly ((terms: CallTerms) => Promise<unknown>)[] = [
  ({ db, key, options }) => db.put(key, 'value', options),
  ({ db, key, options }) => db.put(key, 'late', { ...options, notAfter: 2 }),
  ({ db, key, options }) => db.increment(key, 1, options),
  ({ db, key, options }) => db.get(key, options),
  ({ db, key, options }) => db.get(key, { ...options, consistency: 'stale' }),
  ({ db, key, options }) =>
    Promise.all([key, 'other'].map(each => db.get(each, { ...options, atRevision: compacted - 1 }))),
  ({ db, key, options }) => db.get(key, { ...options, minRevision: future }),
  ({ db, key, options }) => db.count({ ...options, prefix: key }),
  ({ db, key, options }) => db.range({ ...options, prefix: key }).toArray(),
  ({ db, options }) => db.range({ ...options, atRevision: future }).toArray(),
  ({ db, key, options }) => db.update(key, () => 'updated', options),
  ({ db, key, options }) => db.lock(key, options).then(lock => lock.release()),
  ({ db, options }) => db.cluster.removeMember('absent', options),
  ({ db, key, options: { signal }, pause }) => takeSome(db.watch({ prefix: key, latest: true, signal }), pause),
  ({ db, key, options: { signal }, pause }) =>
    takeSome(db.watch({ prefix: key, fromRevision: compacted + 1, signal }), pause)
]

const largeCalls: typeof smallCalls = [
  ({ db, options }) => db.put('large/0', large, options),
  ({ db, options, pause }) => takeSome(db.range({ ...options, prefix: 'large/' }), pause),
  ({ db, options: { signal }, pause }) => takeSome(db.watch({ prefix: 'large/', initial: true, signal }), pause)
]

/** No leader is killed, because its accounts would end with it. */
const faults: readonly ((sim: SimClients, client: SimClient) => unknown)[] = [
  () => {},
  ({ cluster }, { name }) => cluster.nodes.map(({ id }) => cluster.memoryNetwork.reset(name, id)),
  ({ cluster }) => cluster.leader?.stall(2_000),
  (sim, client) => sim.halt(client, 500),
  ({ cluster }) => cluster.leader?.node?.transferLeadership(null),
  ({ cluster }) => {
    const followers = cluster.nodes.filter(node => node !== cluster.leader)
    for (const node of followers) node.stall(2_000)
  }
]

function makeCall({ db }: SimClient, random: Random, call: (typeof smallCalls)[number]): Promise<unknown> {
  const { env } = db.internals.session.context
  const drawMs = (): number => random.below([4, 30, 600, 2_000, 2_000][random.below(5)]!)
  const controller = new AbortController()
  env.after(drawMs(), () => controller.abort())
  // Only calls with equal timeouts share a batch.
  const options = { timeout: random.chance(0.7) ? 1_000 : 1 + drawMs(), signal: controller.signal }
  const terms = { db, options, key: `key${random.below(2)}`, pause: () => sleep(env, random.below(100)) }
  return call(terms).catch((error: Error) => {
    const isExpected = error instanceof StrettoError || error.name === 'AbortError'
    if (!isExpected) throw error
  })
}

/** @throws Violation */
export async function checkMixedCalls(seed: number): Promise<void> {
  const random = new Random(seed, 'mixed calls')
  const sim = await new SimClients(seed).awaitBootstrap()
  const clients = await sim.clients(2)
  const { db } = clients[0]!
  await sim.end(Promise.all(Array.from({ length: 12 }, (_, at) => db.put(`large/${at}`, large))))
  await sim.end(db.cluster.compact(compacted))
  // These two stay open, so that their credit is compared at both ends.
  const range = db.range({ prefix: 'large/', timeout: '1m' })
  const watch = db.watch({ prefix: '', previous: true })
  await sim.end(Promise.all([range.next(), range.next(), range.next(), watch.ready()]))
  const following = (async () => {
    for await (const _ of watch);
  })()
  for (const fault of faults) {
    // The flood exceeds the first window of a client, and its slots for ranges.
    const flood = Array(70).fill(smallCalls[random.below(smallCalls.length)])
    const contending = Array(8).fill(transactSlowly)
    const calls = clients.flatMap(client =>
      [...smallCalls, ...largeCalls, ...flood, ...contending, ...smallCalls].map(call => makeCall(client, random, call))
    )
    // The first fault meets the calls on their way, and the second those that wait for each other.
    for (const ms of [random.below(12) / 2, 150]) {
      await sim.rest(ms)
      fault(sim, clients[random.below(2)]!)
    }
    await sim.end(Promise.all(calls))
    await sim.cluster.checkAccountsSettled()
  }
  await sim.end(Promise.all([range.return!(), watch.return!(), following]))
  await sim.cluster.checkAccountsSettled()
}
