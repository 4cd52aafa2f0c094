// A client that lives through many failures loses neither its credit, nor its windows, nor its slots for ranges.
import { type Test, t } from 'tap'
import { FlowControl } from '../../lib/client/core/flow-control.ts'
import { aheadBytesMin } from '../../lib/client/watch/credit-window.ts'
import { WriteQueue } from '../../lib/client/write/write-queue.ts'
import { type SimClient, SimClients } from '../helpers/sim/sim-clients.ts'
import { upTo } from './contention/crowd.ts'

const timeout = 300
const rounds = 6

type Failure = (sim: SimClients, client: SimClient, calls: AbortController) => unknown

const failures: Readonly<Record<string, Failure>> = {
  'aborted calls': (_sim, _client, calls) => calls.abort(),
  resets: ({ cluster }, { name }) => cluster.memoryNetwork.reset(name, 'n1'),
  'stalls of the node': ({ cluster }) => cluster.nodes[0]!.stall(2 * timeout),
  'restarts of the node': async sim => {
    const node = sim.cluster.nodes[0]!
    node.crash('killed')
    sim.cluster.world.after(2 * timeout, null, () => node.start())
    await sim.rest(10)
  }
}

/** Finds the flow controls and the write queue of a client, and counts the cost that each flow control holds. */
function observeQueues(t: Test, { db }: SimClient) {
  const flows = new Map<FlowControl, number>()
  const queues = new Set<WriteQueue>()
  for (const method of ['queued', 'dropped', 'ended'] as const) {
    const original = FlowControl.prototype[method]
    t.teardown(() => (FlowControl.prototype[method] = original))
    FlowControl.prototype[method] = function (cost) {
      flows.set(this, (flows.get(this) ?? 0) + (method === 'queued' ? cost : -cost))
      original.call(this, cost)
    }
  }
  const add = Reflect.get(WriteQueue.prototype, 'add')
  t.teardown(() => (WriteQueue.prototype.add = add))
  WriteQueue.prototype.add = function (write, terms) {
    queues.add(this)
    add.call(this, write, terms)
  }
  const firstCalls = Promise.all([db.put('text', 'no number'), db.get('text')])
  // Nothing else has run meanwhile, so these belong to no other client of the process.
  const [ownFlows, [queue]] = [[...flows.keys()], queues]
  return { firstCalls, queue: queue!, heldCosts: () => ownFlows.map(flow => flows.get(flow)) }
}

for (const [name, fail] of Object.entries(failures)) {
  t.test(`calls of every kind leave nothing behind after ${name}`, async t => {
    const sim = await new SimClients(1, 1).awaitBootstrap()
    const client = (await sim.clients(1))[0]!
    const { db } = client
    const { firstCalls, queue, heldCosts } = observeQueues(t, client)
    await sim.end(firstCalls)
    for (const round of upTo(rounds)) {
      const controller = new AbortController()
      const options = { timeout, signal: controller.signal }
      const makeCalls = () =>
        upTo(10).flatMap(at => [
          db.put(`key ${at}`, 'value', options),
          db.increment('text', 1, options),
          db.get('text', options),
          db.get('text', { ...options, atRevision: 1_000_000 }),
          db.range({ ...options, prefix: 'text' }).toArray(),
          db.range({ ...options, atRevision: 1_000_000 }).toArray()
        ])
      const settled = Promise.allSettled(makeCalls())
      // The failure meets the calls in the queue, on their way, and at the node.
      if (round > 0) await sim.rest(round / 4)
      await fail(sim, client, controller)
      await sim.end(Promise.allSettled([settled, ...makeCalls()]))
      await sim.end(db.put('next', 'round'))
    }
    const ranges = await sim.end(Promise.all(upTo(70).map(() => db.range({ prefix: 'text' }).toArray())))
    t.equal(ranges.flat().length, 70)
    await sim.rest(2_000)
    t.strictSame(heldCosts(), [0, 0], 'the cost of each call has left its window')
    t.equal(queue.bytes, 0)
  })

  t.test(`a watch still has credit after ${name}`, async t => {
    const sim = await new SimClients(1, 1).awaitBootstrap()
    const client = (await sim.clients(1))[0]!
    const { db } = client
    const watch = db.watch({ key: 'key' })
    const batches = watch[Symbol.asyncIterator]()
    for (const _ of upTo(rounds)) {
      // This one shares the subscription, and ends without having read anything.
      const controller = new AbortController()
      await sim.end(Promise.all([watch.ready(), db.watch({ key: 'key', signal: controller.signal }).ready()]))
      const puts = await sim.end(Promise.all(upTo(6).map(() => db.put('key', 'x'.repeat(aheadBytesMin / 5)))))
      const revisions: number[] = []
      // The failure finds changes that are consumed without new credit, unread ones, and unsent ones.
      for (const at of puts.keys()) {
        if (at === 1) await fail(sim, client, controller)
        revisions.push((await sim.end(batches.next())).value!.revision)
        await sim.rest(50)
      }
      t.strictSame(
        revisions,
        puts.map(({ revision }) => revision)
      )
      controller.abort()
    }
  })
}

t.test('a range still has credit after each failure, during which its caller reads on', async t => {
  const sim = await new SimClients(1, 1).awaitBootstrap()
  const client = (await sim.clients(1))[0]!
  // Each group of keys is larger than the credit of a range.
  const groups = Object.keys(failures).map((_, group) => upTo(6).map(at => `${group}/${at}`))
  await sim.end(Promise.all(groups.flat().map(key => client.db.put(key, 'x'.repeat(300_000)))))
  const entries = client.db.range()[Symbol.asyncIterator]()
  for (const [at, fail] of Object.values(failures).entries()) {
    await sim.rest(50)
    await fail(sim, client, new AbortController())
    for (const key of groups[at]!) t.equal((await sim.end(entries.next())).value?.key, key)
  }
})
