// A benchmark of a running cluster uses only a new prefix of its own, and leaves nothing behind.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { type Test, t } from 'tap'
import type { BenchReport } from '../../bench/reports/report.ts'
import { Testbed } from '../../bench/runner/testbed.ts'
import { numberedKey } from '../../bench/systems/loads/load.ts'
import { startStrettoLoad } from '../../bench/systems/loads/stretto-load.ts'
import { watchedKey } from '../../bench/systems/loads/watchers.ts'
import { workloads } from '../../bench/workloads/table.ts'
import { launcherFile } from '../../bin/launcher.ts'
import { NodeWithUsers } from '../helpers/cluster/node-with-users.ts'
import { Running } from '../helpers/cluster/running-command.ts'
import { until } from '../helpers/time/awaited.ts'

/** The application uses the names that the workloads use in a cluster of their own. */
async function startApplication(t: Test) {
  const node = await NodeWithUsers.start(t)
  const db = node.client({ user: 'root', password: 'secret' })
  await db.auth.grantPermission('own', 'readwrite', { prefix: 'bench/' })
  const token = await node.client({ user: 'eve', password: 'pass:word' }).auth.createToken('bench')
  await Promise.all([numberedKey(0), watchedKey, 'count/0', 'user0000000000-0'].map(key => db.increment(key)))
  await db.lock('bench', { ttl: '1h' })
  const leaseIds = async (): Promise<number[]> => {
    const ids: number[] = []
    for await (const { id } of db.leases.list()) ids.push(id)
    return ids
  }
  const contents = async () => ({
    entries: await db.range({ prefix: '' }).toArray(),
    leases: await leaseIds()
  })
  const bench = (options: string): Running => {
    const args = `bench --json --endpoints ${node.address} --connections 1 ${options}`
    const run = new Running(args.split(' '), { STRETTO_TOKEN: token })
    t.teardown(() => run.stop('SIGKILL'))
    return run
  }
  /** Waits until the run has more keys than those that it fills the store with, and returns its prefix. */
  const awaitLoad = async (run: Running, keys: number): Promise<string> => {
    const [prefix] = await until('the prefix', () => /bench\/\w+\//.exec(run.err))
    await until('the load', async () => (await db.count({ prefix })) > keys + 1)
    return prefix
  }
  return { address: node.address, db, contents, before: await contents(), bench, awaitLoad }
}

t.test('no workload changes the data of an application, or leaves a key or a lease', async t => {
  const { contents, before, bench } = await startApplication(t)
  const names = Object.keys(workloads).filter(name => workloads[name]!.options.includes('endpoints'))
  const run = bench(`--workloads ${names.join()} --keys 1000 --in-flight 1 --watchers 1 --duration 200ms`)
  t.equal(await run.ended(), 0, run.err)
  const { results, machine } = JSON.parse(run.out) as BenchReport
  t.strictSame(
    results.map(({ workload }) => workload),
    names
  )
  t.strictSame(await contents(), before)
  t.match(run.err, /displace the history that 'stretto undo' needs/)
  t.equal(machine.fsyncMs, null)
  t.notMatch(run.err, /durable write/)
})

t.test('after Ctrl-C, a run removes its own keys and locks, and not those of another run', async t => {
  const { db, contents, before, bench, awaitLoad } = await startApplication(t)
  // The first run has more keys than one atomic deletion can remove.
  const first = bench('--workloads count --keys 10001 --value-size 1B --duration 1h')
  const second = bench('--workloads free-lock --in-flight 8 --keys 1000 --duration 1h')
  const [firstPrefix, secondPrefix] = await Promise.all([awaitLoad(first, 10_001), awaitLoad(second, 1_000)])
  t.equal(await first.stop('SIGINT'), 130, first.err)
  t.equal(await db.count({ prefix: firstPrefix }), 0)
  // The keys of its locks come and go, so only the numbered ones are counted.
  t.equal(await db.count({ from: secondPrefix + numberedKey(0), to: secondPrefix + numberedKey(1_000) }), 1_000)
  t.equal(await second.stop('SIGINT'), 130, second.err)
  t.strictSame(await contents(), before)
})

t.test('a run whose reader has left removes its keys too', async t => {
  const { address, db, contents, before } = await startApplication(t)
  await db.auth.disable()
  const args = `bench --endpoints ${address} --workloads put --keys 1000 --duration 100ms`.split(' ')
  const run = spawn(process.execPath, [launcherFile, ...args], { stdio: ['ignore', 'pipe', 'ignore'] })
  t.teardown(() => void run.kill('SIGKILL'))
  run.stdout.once('data', () => run.stdout.destroy())
  t.strictSame(await once(run, 'exit'), [0, null])
  t.strictSame(await contents(), before)
})

t.test('the load closes its clients before it ends, so that no pending write can follow the removal', async t => {
  const { address, db } = await startApplication(t)
  await db.auth.disable()
  const prefix = 'bench/run/'
  await db.namespace(prefix).lock('bench', { ttl: '1h' })
  const testbed = new Testbed()
  t.teardown(() => testbed.stop())
  const load = await startStrettoLoad(testbed, { endpoints: [address], prefix })
  const callers = { pace: { inFlight: 1 }, leadInMs: 0, durationMs: 3_600_000, pids: [] }
  const stopped = t.rejects(
    load.run({ operation: 'lock', keys: 1, valueBytes: 1, connections: 1, seed: 1, ...callers })
  )
  // A client that closes leaves the queue of a lock. Its watch shows that it knows its position there.
  const metrics = async (): Promise<string> => (await fetch(`http://${address}/metrics`)).text()
  await until('the caller waits for the lock', async () => /^stretto_watches [1-9]/m.test(await metrics()))
  t.equal(await db.count({ prefix }), 2)
  await testbed.stop()
  t.equal(await db.count({ prefix }), 1)
  await stopped
})

t.test('a run that cannot remove its keys says how to do that, and the next one does not begin', async t => {
  const { db, bench, awaitLoad } = await startApplication(t)
  const options = '--workloads count --keys 1000 --duration 1h'
  const run = bench(options)
  const prefix = await awaitLoad(run, 1_000)
  await db.auth.revokeRole('eve', 'own')
  await run.stop('SIGINT')
  t.match(run.err, `run 'stretto del ${prefix} --prefix --paged'`)
  const next = bench(options)
  t.equal(await next.ended(), 1)
  t.match(next.err, /^stretto bench: .*eve.*\n$/)
})
