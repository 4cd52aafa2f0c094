// Measures BullMQ on three nodes of the example, and on a Redis server beside them, in turn.
//
//   npx tsx bench/bullmq.ts [port of Redis on this machine] [turns, default 3]
//
// For a fair comparison, start Redis with `--appendonly yes --appendfsync always`. Prints one JSON line for each load,
// with the medians of all turns: jobs per second.
import { Queue, Worker } from 'bullmq'
import { LocalNodes } from '../examples/bullmq/local-nodes.ts'
import { medianOf } from './measure.ts'

type Connection = { readonly maxRetriesPerRequest: null } & Readonly<Record<string, unknown>>

const [redisPort, turns = '3'] = process.argv.slice(2)
const loads = [
  { concurrency: 1, jobs: 500 },
  { concurrency: 10, jobs: 3_000 },
  { concurrency: 100, jobs: 10_000 }
] as const
const bulk = 1_000
const text = 'x'.repeat(100)

const { connection } = await LocalNodes.start()
const systems: Record<string, Connection> = { stretto: connection }
if (redisPort !== undefined)
  systems['redis'] = { host: '127.0.0.1', port: Number(redisPort), maxRetriesPerRequest: null }

/** Jobs per second by load and system, one for each turn. */
const rates = new Map<string, Record<string, number[]>>()
function record(load: string, system: string, jobs: number, begun: number): void {
  const found = rates.get(load) ?? {}
  rates.set(load, found)
  ;(found[system] ??= []).push((jobs * 1_000) / (performance.now() - begun))
}

// New processes are slow at first: the turn 0 does not count.
for (let turn = 0; turn <= Number(turns); turn++) {
  for (const [system, connection] of Object.entries(systems))
    for (const load of loads) await measure(`turn-${turn}-${load.concurrency}`, system, connection, load)
  if (turn === 0) rates.clear()
}
for (const [load, found] of rates) {
  const medians = Object.entries(found).map(([system, each]) => [system, Math.round(medianOf(each))] as const)
  const [ours = 0, others] = medians.map(([, rate]) => rate)
  const ratio = others === undefined ? {} : { ratio: Number((ours / others).toFixed(2)) }
  console.log(JSON.stringify({ load, ...Object.fromEntries(medians), ...ratio }))
}
process.exit()

/** Adds the jobs in bulk, then lets one worker do them. */
async function measure(
  name: string,
  system: string,
  connection: Connection,
  { concurrency, jobs }: (typeof loads)[number]
): Promise<void> {
  const queue = new Queue(name, { connection })
  const worker = new Worker(name, async () => {}, { connection, concurrency, autorun: false })
  // Clients that are earlier than the first leader try again.
  queue.on('error', () => {})
  worker.on('error', () => {})
  await Promise.all([queue.waitUntilReady(), worker.waitUntilReady()])
  let begun = performance.now()
  for (let first = 0; first < jobs; first += bulk) {
    const added = Array.from({ length: Math.min(bulk, jobs - first) }, (_, at) => ({
      name: 'job',
      data: { number: first + at, text }
    }))
    await queue.addBulk(added)
  }
  if (concurrency === 100) record('add in bulk', system, jobs, begun)
  begun = performance.now()
  const done = new Promise<void>(resolve => {
    let completed = 0
    worker.on('completed', () => ++completed === jobs && resolve())
  })
  void worker.run()
  await done
  record(`concurrency ${concurrency}`, system, jobs, begun)
  await worker.close()
  await queue.obliterate({ force: true })
  await queue.close()
}
