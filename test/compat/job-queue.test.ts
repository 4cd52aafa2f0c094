// Producers and workers of the last release share a queue with current ones, in virtual time.
import { execFileSync } from 'node:child_process'
import { posix } from 'node:path'
import { fileURLToPath } from 'node:url'
import { build } from 'esbuild'
import { t } from 'tap'
import { type CreateQueue, createQueue } from '../../lib/queue/queue.ts'
import { dailySeeds } from '../helpers/daily.ts'
import { type SimClient, SimClients } from '../helpers/sim/sim-clients.ts'
import { runQueueSeed } from '../sim/queue/workload.ts'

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

t.test('an old worker runs urgent jobs first, and leaves groups and repeating jobs to a new one', async t => {
  const sim = await new SimClients(4, 1).awaitBootstrap()
  const { db } = sim.client()
  const queue = createQueue(db, 'mail')
  const jobs = { plain: {}, urgent: { priority: 1 }, grouped: { group: 'g' }, repeating: { every: '1h' } }
  await sim.end(Promise.all(Object.entries(jobs).map(([id, options]) => queue.add(0, { id, ...options }))))
  const done: string[] = []
  createReleased(db, 'mail').work(({ id }) => done.push(`old ${id}`))
  await sim.rest(1000)
  queue.work(({ id }) => done.push(`new ${id}`))
  await sim.rest(1000)
  t.same(done, ['old urgent', 'old plain', 'new grouped', 'new repeating'])
})

t.test('with faults, both releases together follow the model of the queue', async t => {
  const steps = new Map<string, number>()
  for (const seed of dailySeeds(scale)) t.equal(await runQueueSeed(seed, steps, createReleased), null)
  t.comment(JSON.stringify(Object.fromEntries(steps)))
})
