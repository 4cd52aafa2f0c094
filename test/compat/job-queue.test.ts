// Producers and workers of the last release share a queue with current ones, in virtual time.
import { execFileSync } from 'node:child_process'
import { posix } from 'node:path'
import { fileURLToPath } from 'node:url'
import { build } from 'esbuild'
import { t } from 'tap'
import { type CreateQueue, createQueue } from '../../lib/client/queue.ts'
import { faultNames } from '../../lib/sim/faults/schedule.ts'
import { runSeed } from '../../lib/sim/run.ts'
import { QueueWorkload } from '../../lib/sim/workload/job-queues.ts'
import type { WorkloadParts } from '../../lib/sim/workload/workload.ts'
import { type SimClient, SimClients } from '../helpers/sim/sim-clients.ts'

const release = '0e02a7e0'
const repository = fileURLToPath(new URL('../..', import.meta.url))
const scale = Number(process.env['SIM_SCALE'] ?? 1)
t.setTimeout(600_000 + scale * 120_000)

/** The released queue alone, on the current client, which the simulator can run. */
async function releasedQueue(): Promise<CreateQueue> {
  const { outputFiles } = await build({
    entryPoints: ['./lib/client/queue.ts'],
    bundle: true,
    write: false,
    format: 'esm',
    platform: 'node',
    plugins: [
      {
        name: 'released sources',
        setup(plugin) {
          plugin.onResolve({ filter: /^\./ }, ({ path, importer }) => ({
            path: posix.join(posix.dirname(importer), path),
            namespace: 'released'
          }))
          plugin.onResolve({ filter: /./ }, ({ path }) => ({ path, external: true }))
          plugin.onLoad({ filter: /./ }, ({ path }) => ({
            contents: execFileSync('git', ['show', `${release}:${path}`], { cwd: repository }),
            loader: 'ts'
          }))
        }
      }
    ]
  })
  const file = `${t.testdir({ 'queue.mjs': outputFiles[0]!.text })}/queue.mjs`
  return ((await import(file)) as { readonly createQueue: CreateQueue }).createQueue
}

const createReleased = await releasedQueue()

t.test('a worker of either release takes over from one of the other', async t => {
  for (const [createDying, createLiving] of [
    [createQueue, createReleased],
    [createReleased, createQueue]
  ] as const) {
    const sim = await new SimClients(3).awaitBootstrap()
    const [dying, living, producer] = (await sim.clients(3)) as [SimClient, SimClient, SimClient]
    const done: unknown[] = []
    createDying(dying.db, 'mail').work(() => {})
    await sim.rest(500)
    createLiving(living.db, 'mail').work(({ data }) => done.push(data))
    await sim.rest(500)
    sim.die(dying)
    await sim.end(Promise.all([createDying(producer.db, 'mail').add(1), createLiving(producer.db, 'mail').add(2)]))
    await sim.rest(1000)
    t.same(new Set(done), new Set([1, 2]))
  }
})

t.test('with faults, no job is lost, and none is completed twice', async t => {
  const workload = (parts: WorkloadParts): QueueWorkload => new QueueWorkload(parts, [createQueue, createReleased])
  for (let seed = 1; seed <= scale; seed++) {
    const { violation } = await runSeed({
      seed,
      nodes: 3,
      clients: 2,
      faults: faultNames,
      durationMs: 15_000,
      workload
    })
    t.equal(violation, null, `seed ${seed}`)
  }
})
