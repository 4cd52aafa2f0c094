// The run coordinator with node-cron: a job that several processes schedule runs once each time.
import cron, { type RunCoordinator, type TaskContext } from 'node-cron'
import { t } from 'tap'
import { runCoordinator, schedule } from '../../lib/adapters/node-cron.ts'
import { startClients } from '../helpers/client/single-node-store.ts'
import { type SimClient, SimClients } from '../helpers/sim/sim-clients.ts'
import { until } from '../helpers/time/awaited.ts'

t.test('each run of a job happens in one process', async t => {
  const clients = await startClients(t, 3)
  const coordinators: readonly RunCoordinator[] = clients.map(db => runCoordinator(db))
  const runs: string[] = []
  const skips: string[] = []
  const enough = new Promise<void>(resolve => {
    const look = (): void => {
      if (runs.length >= 2 && skips.length >= 4) resolve()
    }
    for (const coordinator of coordinators) {
      const options = { name: 'backup', distributed: true, runCoordinator: coordinator, distributedLease: 10_000 }
      const job = ({ dateLocalIso }: TaskContext): void => {
        runs.push(dateLocalIso)
        look()
      }
      const task = cron.schedule('* * * * * *', job, options)
      task.on('execution:skipped', ({ reason }) => {
        skips.push(reason!)
        look()
      })
      t.teardown(() => task.destroy())
    }
  })
  await enough
  t.equal(new Set(runs).size, runs.length, 'no second is run twice')
  t.same(new Set(skips), new Set(['not-elected']))
})

t.test('one call schedules a job that runs in one process each time', async t => {
  const clients = await startClients(t, 2)
  const runs: string[] = []
  const finished = new Promise<void>(resolve => {
    const job = ({ dateLocalIso }: TaskContext): void => {
      if (runs.push(dateLocalIso) === 3) resolve()
    }
    for (const db of clients) {
      const scheduled = schedule(db, 'backup', '* * * * * *', job, { prefix: 'jobs/', distributedLease: 10_000 })
      t.teardown(async () => (await scheduled).destroy())
    }
  })
  await finished
  t.equal(new Set(runs).size, runs.length)
  t.ok((await clients[0]!.count({ prefix: 'jobs/' })) >= 3)
  await t.rejects(
    schedule(clients[0]!, 'backup', 'every night', () => {}),
    /expected 5 or 6 fields/
  )
  const task = await schedule(clients[0]!, 'nightly', '0 3 * * *', () => {}, { timezone: 'UTC' })
  t.teardown(() => task.destroy())
  t.match(task.getNextRun()?.toISOString(), /T03:00:00.000Z$/)
})

t.test('a process whose clock is late and that reaches the cluster late does not repeat the job', async t => {
  const sim = await new SimClients(1).awaitBootstrap()
  const [one, other] = (await sim.clients(2)) as [SimClient, SimClient]
  const { memoryNetwork, nodes } = sim.cluster
  t.equal(await sim.end(runCoordinator(one.db).shouldRun('job:1', 30_000)), true)
  for (const { id } of nodes) memoryNetwork.cut(other.name, id)
  await sim.rest(20_000)
  const late = runCoordinator(other.db).shouldRun('job:1', 30_000)
  await sim.rest(15_000)
  for (const { id } of nodes) memoryNetwork.heal(other.name, id)
  t.equal(await sim.end(late), false)
})

t.test('prefixes are independent, and an error never allows a run', async t => {
  const [one, other] = await startClients(t, 2)
  t.equal(await runCoordinator(one!).shouldRun('job:1', 1), true)
  t.equal(await runCoordinator(other!).shouldRun('job:1', 1), false)
  t.equal(await runCoordinator(other!, { prefix: 'staging/' }).shouldRun('job:1', 1), true)
  await one!.close()
  await t.rejects(runCoordinator(one!).shouldRun('job:2', 1000), { code: 'STOPPED' })
})

t.test('with noOverlap, a job is skipped while another process runs it, until that one ends or dies', async t => {
  const sim = await new SimClients(1).awaitBootstrap()
  const clients = await sim.clients(2)
  const [one, other] = clients.map(({ db }) => runCoordinator(db, { noOverlap: true }))
  const runAt = (minute: number, job = 'mail:daily'): string => `${job}:2030-01-01T03:0${minute}:00.000Z`
  t.equal(await sim.end(one!.shouldRun(runAt(1), 5_000)), true)
  await sim.rest(20_000)
  t.equal(await sim.end(other!.shouldRun(runAt(2), 5_000)), false, 'the run may last longer than the lease')
  t.equal(await sim.end(other!.shouldRun(runAt(2, 'mail:weekly'), 5_000)), true)
  await sim.end(one!.onComplete!(runAt(1)))
  t.equal(await sim.end(one!.shouldRun(runAt(2), 5_000)), false, 'a skipped run is not made up for')
  t.equal(await sim.end(other!.shouldRun(runAt(3), 5_000)), true)
  sim.die(clients[1]!)
  await sim.rest(7_000)
  t.equal(await sim.end(one!.shouldRun(runAt(4), 5_000)), true)
})

t.test('schedule passes noOverlap on, and a task that is stopped before its delayed run frees the job', async t => {
  const [one, other] = await startClients(t, 2)
  const job = (): void => {}
  const options = { noOverlap: true, logger: { info: job, warn: job, error: job, debug: job } }
  const delayed = await schedule(one!, 'mail', '* * * * * *', job, { ...options, maxRandomDelay: 2 ** 31 - 1 })
  t.teardown(() => delayed.destroy())
  await new Promise(resolve => delayed.once('execution:started', resolve))
  let runs = 0
  const task = await schedule(other!, 'mail', '* * * * * *', () => runs++, options)
  t.teardown(() => task.destroy())
  await new Promise(resolve => task.once('execution:skipped', resolve))
  t.equal(runs, 0)
  await delayed.stop()
  await until('a run in the other process', () => runs > 0)
})
