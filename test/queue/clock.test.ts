// Producers and workers follow the clock on which the nodes agree. In virtual time.
import t from 'tap'
import { createQueue } from '../../lib/queue/queue.ts'
import { SimClients } from '../helpers/sim/sim-clients.ts'

const hourMs = 3_600_000
const epoch = 500_000 * hourMs

async function startCluster(nodeErrors: readonly number[]) {
  const sim = await new SimClients(7, nodeErrors.length).awaitBootstrap()
  for (const [at, node] of sim.cluster.nodes.entries()) node.setWallClock(() => epoch + sim.now + nodeErrors[at]!)
  const connect = (error: () => number) => {
    const { db } = sim.client()
    Object.assign(db.internals.session.context.env, { wallClock: () => epoch + sim.now + error() })
    return { db, queue: createQueue(db, 'jobs') }
  }
  return { sim, connect }
}

void t.test('one wrong node and wrong clients shift no delay, even in the first call of a client', async t => {
  for (const wrongNode of [0, 1, 2]) {
    for (const errorMs of [hourMs, -hourMs]) {
      const { sim, connect } = await startCluster([0, 1, 2].map(at => (at === wrongNode ? errorMs : 0)))
      const begun = sim.now
      const waits: number[] = []
      connect(() => errorMs).queue.work(() => waits.push(Math.floor((sim.now - begun) / 1000)), { concurrency: 4 })
      const { db, queue } = connect(() => -errorMs)
      await sim.end(
        Promise.all([
          connect(() => errorMs).queue.add(0, { delay: '5s' }),
          db.transact(tx => tx.in(queue).add(0, { delay: '7s' })),
          connect(() => errorMs).queue.add(0, { at: epoch + Math.ceil(begun) + 9_100 })
        ])
      )
      await sim.rest(12_000)
      t.same(waits, [5, 7, 9], `node ${wrongNode} is off by ${errorMs} ms`)
    }
  }
})

void t.test('a worker whose clock jumps keeps to the rate of a group, and starts no delayed job early', async t => {
  for (const jumpMs of [hourMs, -hourMs]) {
    const { sim, connect } = await startCluster([0])
    let [errorMs, starts] = [0, 0]
    const { queue } = connect(() => errorMs)
    const group = { name: 'g', rate: { max: 1, per: '10s' } }
    await sim.end(Promise.all([queue.add(0, { delay: '30m' }), ...[1, 2, 3, 4].map(() => queue.add(0, { group }))]))
    queue.work(() => starts++)
    await sim.rest(2000)
    errorMs = jumpMs
    await sim.rest(23_000)
    t.equal(starts, 3)
  }
})

void t.test('the first jobs of a client with a wrong clock have their right place', async t => {
  for (const errorMs of [hourMs, -hourMs]) {
    for (const group of [undefined, { name: 'ordered', concurrency: 1 }]) {
      const { sim, connect } = await startCluster([0])
      const { queue } = connect(() => 0)
      const addMany = (from: number) =>
        Promise.all(Array.from({ length: 70 }, (_, at) => queue.add(from + at, { group })))
      const [plain, inTransaction] = [connect(() => errorMs), connect(() => errorMs)]
      await sim.end(addMany(0))
      await sim.rest(10)
      await sim.end(Promise.all([70, 71].map(data => plain.queue.add(data, { group }))))
      await sim.rest(10)
      await sim.end(inTransaction.db.transact(tx => tx.in(inTransaction.queue).add(72, { group })))
      await sim.rest(100)
      await sim.end(addMany(73))
      const started: unknown[] = []
      queue.work(({ data }) => started.push(data))
      await sim.rest(10_000)
      t.same(started, [...Array(143).keys()], `${errorMs} ms, ${group?.name ?? 'no'} group`)
    }
  }
})

void t.test('a job that waits for the clock is added before later jobs, and before the client closes', async t => {
  const { sim, connect } = await startCluster([0])
  const { db, queue } = connect(() => 0)
  const added = [queue.add('delayed', { id: 'a', delay: '1h' }), queue.add('immediate', { id: 'a' })]
  await sim.end(db.close())
  t.match(await sim.end(Promise.all(added)), [{ added: true }, { added: false }])
})
