// Work of many steps, in round trips between regions. By default, the client is beside the leader.
import * as v from 'valibot'
import { createCollection } from '../../../../lib/collection/collection.ts'
import { type AddOptions, createQueue } from '../../../../lib/queue/queue.ts'
import { cost, type Figure, type Scenario, type Scenarios } from '../scenario.ts'
import { concurrently } from '../testbed/load.ts'
import { farMs, nearMs } from '../testbed/regions.ts'
import { onStore, type Testbed } from '../testbed/testbed.ts'

const far = { roundTripMs: farMs }

export const chains: Scenarios = {
  'lock-in-one-client': lockHandovers(1),
  'lock-among-clients': lockHandovers(10),
  'worker-beside-leader': workerRounds('A'),
  'worker-far': workerRounds('B'),
  'worker-embedded': workerRounds('b'),
  'worker-with-ids': workerRounds('A', at => ({ id: `job${at}` })),
  'worker-with-groups': workerRounds('A', at => ({ group: { name: `group${at % 40}` } })),
  'competing-workers-near': competingWorkers(nearMs, 'AAAA'),
  'competing-workers-in-all-regions': competingWorkers(farMs, 'AabC'),

  'rewrite-2000-records': onStore(far, async testbed => {
    const { orders } = await storeOrders(testbed)
    return { 'round trips': await tripsOf(testbed, () => orders.rewrite()) }
  }),

  'read-and-delete-2000-records': onStore(far, async testbed => {
    const { db, orders } = await storeOrders(testbed)
    const [users, owned] = [createCollection(db, 'users/', 'json'), orders.by.owner.matching({ owner: 'ada' })]
    await users.put('ada', {})
    return {
      'range: round trips': await tripsOf(testbed, () => db.range({ prefix: 'orders/' }).toArray(), 1),
      'range of an index: round trips': await tripsOf(testbed, () => orders.by.owner.range({}).toArray(), 1),
      'deleteWith: round trips': await tripsOf(testbed, () => users.deleteWith('ada', [owned], { atomic: false }))
    }
  }),

  'empty-1000-jobs': onStore(far, async testbed => {
    const queue = createQueue(await testbed.connect(), 'mail')
    const add = (at: number) => queue.add(at, { group: { name: `group${at % 100}` } })
    return {
      'add: round trips': await tripsOf(testbed, () => concurrently(1_000, add), 1),
      'stats: round trips': await tripsOf(testbed, () => queue.stats(), 1),
      'groups: round trips': await tripsOf(testbed, () => queue.groups(), 1),
      'empty: round trips': await tripsOf(testbed, () => queue.empty())
    }
  }),

  'retry-300-jobs': onStore({}, async testbed => {
    const queue = createQueue(await testbed.connect(), 'mail')
    await concurrently(300, at => queue.add(at))
    let failed = 0
    const options = { concurrency: 100, attempts: 1, onError: () => void failed++ }
    const worker = queue.work(() => Promise.reject(new Error('the mail server is down')), options)
    await testbed.until(() => failed === 300)
    await worker.stop()
    testbed.change(far)
    return { 'round trips': await tripsOf(testbed, () => queue.retryAll()) }
  }),

  'first-index': onStore(far, async testbed => {
    const db = await testbed.connect()
    const users = createCollection(db, 'users/', 'json', { indexes: { age: ['age'] } })
    return {
      'ready: round trips': await tripsOf(testbed, () => users.ready()),
      'next put: round trips': await tripsOf(testbed, () => db.put('key', 'value'), 1)
    }
  }),

  'ready-of-far-client': onStore(far, async testbed => {
    await testbed.activateIndexes()
    const ready = async (fields: string): Promise<Figure> => {
      const indexes = Object.fromEntries(Array.from(fields, field => [field, [field] as const]))
      const users = createCollection(await testbed.connect('B'), 'users/', 'json', { indexes })
      return tripsOf(testbed, () => users.ready())
    }
    return {
      '8 new indexes: round trips': await ready('abcdefgh'),
      '1 built index: round trips': await ready('a'),
      '8 built indexes: round trips': await ready('abcdefgh')
    }
  })
}

async function tripsOf(testbed: Testbed, call: () => Promise<unknown>, ideal?: number): Promise<Figure> {
  return cost((await testbed.timed(call)) / farMs, ideal)
}

function lockHandovers(clientCount: number): Scenario {
  const waiters = 20
  return onStore(far, async testbed => {
    const clients = await concurrently(clientCount, () => testbed.connect())
    const heldAt: number[] = []
    await concurrently(waiters, at => clients[at % clientCount]!.withLock('lock', () => heldAt.push(testbed.now)))
    return { 'round trips to the next waiter': cost((heldAt.at(-1)! - heldAt[0]!) / (waiters - 1) / farMs, 1) }
  })
}

/** A worker has a backlog of jobs that take no time. At best, one write ends the last jobs and claims the next ones. */
function workerRounds(place: string, optionsOf?: (job: number) => AddOptions): Scenario {
  const [concurrency, rounds] = [8, 12]
  return onStore(far, async testbed => {
    const queue = createQueue(await testbed.connect(place), 'mail')
    await concurrently((rounds + 4) * concurrency, at => queue.add(at, optionsOf?.(at)))
    let started = 0
    queue.work(() => void started++, { concurrency })
    await testbed.until(() => started >= 2 * concurrency)
    const ms = await testbed.until(() => started >= (rounds + 2) * concurrency)
    return { 'round trips to fill the slots': cost(ms / rounds / farMs, place === 'A' ? 1 : 2) }
  })
}

/** A worker in each of these places takes jobs from one backlog. */
function competingWorkers(roundTripMs: number, places: string): Scenario {
  return onStore({ roundTripMs }, async testbed => {
    const queues = await concurrently(places.length, async at => createQueue(await testbed.connect(places[at]), 'mail'))
    await concurrently(500, at => queues[0]!.add(at))
    let started = 0
    for (const queue of queues) queue.work(() => void started++, { concurrency: 4 })
    return { 'round trips for 400 jobs': cost((await testbed.until(() => started >= 400)) / roundTripMs) }
  })
}

/** The schema adds a field that the stored records lack. */
async function storeOrders(testbed: Testbed) {
  await testbed.activateIndexes()
  const db = await testbed.connect()
  const schema = v.object({ owner: v.string(), status: v.optional(v.string(), 'open') })
  const orders = createCollection(db, 'orders/', schema, { indexes: { owner: ['owner'] } })
  await orders.ready()
  await concurrently(2_000, at => db.put(`orders/${at}`, JSON.stringify({ owner: 'ada' })))
  return { db, orders }
}
