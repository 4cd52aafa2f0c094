// Measures `stretto/queue` on three nodes, and BullMQ on a Redis server beside them, in turn.
//
//   npm run build && npx tsx bench/job-queue.ts [--redis PORT] [--turns 3] [--delayed 1000000] [--grouped 1000000]
//
// For a fair comparison, start Redis with `--appendonly yes --appendfsync always`. Each load runs on an empty queue,
// and on one in which `--delayed` jobs wait for tomorrow. Prints one JSON line for each load: jobs per second, as the
// median and range of all turns. `--grouped` compares a queue with that many waiting jobs in 10,000 groups with one
// that has only the jobs of a turn, in 100 groups. `--against DIR` compares this client with that of another built
// checkout on the same nodes, with plain jobs and with 100 groups.
import { parseArgs } from 'node:util'
import { Queue, Worker } from 'bullmq'
import { connect } from '../lib/client/client.ts'
import { createQueue } from '../lib/queue/queue.ts'
import { loadBuiltEntry } from './built-entry.ts'
import { TestCluster } from './test-cluster.ts'

/** One queue of one system. */
interface MeasuredQueue {
  add(count: number, delayMs: number): Promise<unknown>
  /** Runs one worker until it has completed `count` jobs. */
  work(count: number, concurrency: number): Promise<void>
}

const { values: options } = parseArgs({
  options: {
    redis: { type: 'string' },
    turns: { type: 'string', default: '3' },
    delayed: { type: 'string', default: '1000000' },
    against: { type: 'string' },
    grouped: { type: 'string', default: '0' }
  }
})
const loads = [
  { concurrency: 1, jobs: 300 },
  { concurrency: 64, jobs: 5_000 }
] as const
const bulk = 1_000
const dayMs = 86_400_000
const data = { text: 'x'.repeat(100) }

const cluster = await TestCluster.begin()
const db = connect([...cluster.nodes.values()], { timeout: '60s' })

let builtQueues = 0

function strettoQueue(name: string, groups = 0, open = () => createQueue(db, name)): MeasuredQueue {
  const queue = open()
  let added = 0
  const nextGroup = () => (groups === 0 ? undefined : { name: String(added++ % groups), concurrency: 4 })
  return {
    add: (count, delay) =>
      Promise.all(Array.from({ length: count }, () => queue.add(data, { delay, group: nextGroup() }))),
    work: (count, concurrency) =>
      new Promise(resolve => {
        // `stop` waits until the last jobs are completed.
        const worker = queue.work(() => --count === 0 && resolve(worker.stop()), { concurrency })
      })
  }
}

/** A queue with the client of a built checkout. */
function builtQueue(directory: string, groups: number): MeasuredQueue {
  const load = (entry: string): unknown => loadBuiltEntry(directory, entry)
  const client = (load('./client') as { connect: typeof connect }).connect([...cluster.nodes.values()], {
    timeout: '60s'
  })
  const { createQueue: create } = load('./queue') as { createQueue: typeof createQueue }
  return strettoQueue('', groups, () => create(client, `built-${builtQueues++}`))
}

function redisQueue(name: string): MeasuredQueue {
  const connection = { host: '127.0.0.1', port: Number(options.redis), maxRetriesPerRequest: null }
  const queue = new Queue(`${name}-${process.pid}`, { connection })
  return {
    add: (count, delay) =>
      queue.addBulk(
        Array.from({ length: count }, () => ({ name: 'job', data, opts: { delay, removeOnComplete: true } }))
      ),
    work: (count, concurrency) =>
      new Promise(resolve => {
        const worker = new Worker(queue.name, async () => {}, { connection, concurrency })
        worker.on('completed', () => --count === 0 && resolve(worker.close()))
      })
  }
}

async function addAll(queue: MeasuredQueue, count: number, delayMs: number): Promise<void> {
  for (let left = count; left > 0; left -= bulk) await queue.add(Math.min(bulk, left), delayMs)
}

function summarize(values: readonly number[]) {
  const sorted = values.toSorted((a, b) => a - b)
  return { median: sorted[sorted.length >> 1], min: sorted[0], max: sorted.at(-1) }
}

/** Measures the queues in turn. The ratio is that of the first one to the second. */
async function compare(queues: Readonly<Record<string, MeasuredQueue>>, labels: object): Promise<void> {
  for (const { concurrency, jobs } of loads) {
    const rates = Object.keys(queues).map((): number[] => [])
    // New processes are slow at first: the turn 0 does not count.
    for (let turn = 0; turn <= Number(options.turns); turn++) {
      // The nodes keep getting faster for a while, which would favour the queue that always came last.
      const inOrder = [...Object.values(queues).entries()]
      for (const [at, queue] of turn % 2 === 0 ? inOrder : inOrder.toReversed()) {
        await addAll(queue, jobs, 0)
        const begun = performance.now()
        await queue.work(jobs, concurrency)
        if (turn > 0) rates[at]!.push(Math.round((jobs * 1_000) / (performance.now() - begun)))
      }
    }
    const figures = Object.keys(queues).map((name, at) => [name, summarize(rates[at]!)] as const)
    const [own, theirs] = rates
    const ratios = theirs?.map((rate, turn) => Math.round((100 * own![turn]!) / rate) / 100)
    const ratio = ratios && summarize(ratios)
    console.log(JSON.stringify({ concurrency, ...labels, ...Object.fromEntries(figures), ratio }))
  }
}

for (const delayed of new Set(options.against === undefined ? [0, Number(options.delayed)] : [])) {
  const name = `delayed-${delayed}`
  const queues = { stretto: strettoQueue(name), ...(options.redis !== undefined && { bullmq: redisQueue(name) }) }
  for (const queue of Object.values(queues)) await addAll(queue, delayed, dayMs)
  await compare(queues, { delayed })
}
const grouped = Number(options.grouped)
if (grouped > 0) {
  const large = strettoQueue('large', 10_000)
  await addAll(large, grouped, 0)
  await compare({ large, small: strettoQueue('small', 100) }, { grouped })
}
if (options.against !== undefined) {
  for (const groups of [0, 100])
    await compare({ current: builtQueue('.', groups), other: builtQueue(options.against, groups) }, { groups })
}
await db.close()
await cluster.stop()
process.exit()
