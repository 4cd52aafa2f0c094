// A client that lives through many failures loses neither its credit, nor its windows, nor its slots for ranges.
import { t } from 'tap'
import { aheadBytesMin } from '../../lib/client/core/credit-window.ts'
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

for (const [name, fail] of Object.entries(failures)) {
  t.test(`calls of every kind leave nothing behind after ${name}`, async t => {
    const sim = await new SimClients(1, 1).awaitBootstrap()
    const client = (await sim.clients(1))[0]!
    const { db } = client
    await sim.end(db.put('text', 'no number'))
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
    await t.resolves(sim.cluster.checkAccountsSettled())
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
      await sim.cluster.checkAccountsSettled()
    }
    await watch.return!()
    await t.resolves(sim.cluster.checkAccountsSettled())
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
    await sim.cluster.checkAccountsSettled()
  }
})
