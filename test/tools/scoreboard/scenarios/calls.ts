// What each ordinary call needs when it runs alone: round trips between regions, and messages and syncs nearby.

import { medianOf } from '../../../../bench/runner/spread.ts'
import type { Client } from '../../../../lib/client/kv-client.ts'
import { createCollection } from '../../../../lib/collection/collection.ts'
import { defineMachine, table } from '../../../../lib/machine/machine.ts'
import { MachineRelease } from '../../../../lib/machine/run/release.ts'
import { createQueue } from '../../../../lib/queue/queue.ts'
import { raise } from '../../../client/contention/crowd.ts'
import { cost, type Figure, labelled, type Scenario, type Scenarios } from '../scenario.ts'
import { farMs } from '../testbed/regions.ts'
import { onTestbed, type Testbed } from '../testbed/testbed.ts'

/** `quorums` is the number of answers from a majority that the call needs in sequence. `run` counts its repetitions. */
type Calls = Readonly<Record<string, readonly [quorums: number, call: (run: number) => Promise<unknown>]>>

/** Starts the testbed, and returns the calls of a client at this place. */
type Prepare = (testbed: Testbed, place: string) => Promise<Calls>

const runs = 3

export const calls: Scenarios = {
  'store-beside-leader': roundTrips('A', startStore),
  'store-far-client': roundTrips('B', startStore),
  'store-embedded': roundTrips('b', startStore),
  'store-near': messagesAndSyncs(startStore),
  'machine-beside-leader': roundTrips('A', startMachine),
  'machine-far-client': roundTrips('B', startMachine),
  'machine-embedded': roundTrips('b', startMachine),
  'machine-near': messagesAndSyncs(startMachine)
}

async function startStore(testbed: Testbed, place: string): Promise<Calls> {
  await testbed.start()
  await testbed.activateIndexes()
  const db = await testbed.connect(place)
  return { ...keyCalls(db), ...(await collectionCalls(db)), ...queueCalls(db) }
}

function keyCalls(db: Client): Calls {
  return {
    put: [1, () => db.put('a', '1')],
    'put with ttl': [1, () => db.put('b', '1', { ttl: '1h' })],
    touch: [1, () => db.touch('b', { ttl: '1h' })],
    increment: [1, () => db.increment('c', 1)],
    get: [1, () => db.get('a')],
    range: [1, () => db.range({ prefix: 'a' }).toArray()],
    update: [1, () => db.update('a', value => `${value}1`)],
    transact: [1, () => db.transact(tx => raise(tx, 'a'))],
    'transact with 3 reads': [
      1,
      () => db.transact(async tx => [await tx.get('c'), await tx.get('b'), await raise(tx, 'a')])
    ],
    withLock: [2, () => db.withLock('lock', () => {})],
    semaphore: [2, async () => (await db.semaphore('permits', 3).acquire()).release()],
    campaign: [1, run => db.election(`chair${run}`).campaign('me')],
    watch: [1, run => db.watch({ prefix: `watched/${run}` }).ready()],
    mirror: [1, run => db.mirror({ prefix: `mirrored/${run}` })]
  }
}

async function collectionCalls(db: Client): Promise<Calls> {
  const users = createCollection(db, 'users/', 'json', { indexes: { age: ['age'] }, unique: { mail: ['mail'] } })
  await users.ready()
  let live: AsyncIterator<unknown>
  return {
    'collection put': [1, run => users.put(`old${run}`, { age: 50, mail: run })],
    page: [1, () => users.by.age.page({ limit: 20 })],
    'live query': [1, run => (live = users.by.age.live({ limit: 20 + run })[Symbol.asyncIterator]()).next()],
    'put until live': [1, run => Promise.all([live.next(), users.put(`new${run}`, { age: 20 })])]
  }
}

function queueCalls(db: Client): Calls {
  const [idle, served] = [createQueue(db, 'idle'), createQueue(db, 'served')]
  const addAndAwait = async (run: number): Promise<unknown> => {
    if (run === 0) served.work(() => 'done')
    await served.add(run, { id: `job${run}`, keepResult: '1m' })
    return served.result(`job${run}`)
  }
  return {
    'add a job': [1, run => idle.add(run)],
    'count jobs': [1, () => idle.counts()],
    'list jobs': [1, () => idle.list('waiting')],
    'add until result': [3, addAndAwait]
  }
}

async function startMachine(testbed: Testbed, place: string): Promise<Calls> {
  const machine = defineMachine({
    state: { rows: table<number>() },
    commands: { set: ({ state }, value: number) => state.rows.set('key', value) },
    queries: { get: ({ state }) => state.rows.get('key') }
  })
  await testbed.start(new MachineRelease(machine))
  const { call, query, watch } = await testbed.connectMachine<typeof machine>(place)
  let live: AsyncIterator<unknown>
  return {
    command: [1, () => call.set(-1)],
    query: [1, () => query.get()],
    'live query': [1, () => (live = watch.get()).next()],
    'command until live': [1, run => Promise.all([live.next(), call.set(run)])]
  }
}

/** Each figure is the median of the runs, so it leaves out what only the first call needs. */
function roundTrips(place: string, prepare: Prepare): Scenario {
  return onTestbed({ roundTripMs: farMs }, async testbed => {
    const figures: Record<string, Figure> = {}
    for (const [name, [quorums, call]] of Object.entries(await prepare(testbed, place))) {
      const times: number[] = []
      for (let run = 0; run < runs; run++) {
        await testbed.sleep(farMs + testbed.random.below(farMs))
        times.push(await testbed.timed(() => call(run)))
      }
      figures[`${name}: round trips`] = cost(medianOf(times) / farMs, place === 'A' ? quorums : undefined)
    }
    return figures
  })
}

/** Counts at all nodes, until shortly after the answer. The least of the runs is free of heartbeats and flushes. */
function messagesAndSyncs(prepare: Prepare): Scenario {
  return onTestbed({}, async testbed => {
    const figures: Record<string, Figure> = {}
    const { messages } = testbed.regions
    const syncs = countSyncs(testbed)
    for (const [name, [, call]] of Object.entries(await prepare(testbed, 'A'))) {
      const least = { messages: Number.POSITIVE_INFINITY, syncs: Number.POSITIVE_INFINITY }
      for (let run = 0; run < runs; run++) {
        await testbed.sleep(20 + testbed.random.below(40))
        messages.peer = messages.client = syncs.count = 0
        await call(run)
        await testbed.sleep(5)
        least.messages = Math.min(least.messages, messages.peer + messages.client)
        least.syncs = Math.min(least.syncs, syncs.count)
      }
      Object.assign(figures, labelled(name, { messages: cost(least.messages), syncs: cost(least.syncs) }))
    }
    return figures
  })
}

/** A simulated disk reads `syncMsMax` once for each sync, to draw its duration. */
function countSyncs({ cluster }: Testbed): { count: number } {
  const syncs = { count: 0 }
  for (const { disk } of cluster.nodes) {
    let ms = disk.settings.syncMsMax
    Object.defineProperty(disk.settings, 'syncMsMax', {
      get: () => (syncs.count++, ms),
      set: (value: number) => {
        ms = value
      }
    })
  }
  return syncs
}
