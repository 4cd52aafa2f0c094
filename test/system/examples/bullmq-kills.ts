// Kills nodes of the example `bullmq` with -9 again and again while jobs are added and done: none may be lost, and none
// done twice, except those that BullMQ calls stalled.
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { Queue, Worker } from 'bullmq'
import { LocalNodes } from '../../../examples/bullmq/local-nodes.ts'
import { Random } from '../../../lib/base/random.ts'

const usage = `npx tsx test/system/examples/bullmq-kills.ts [options]
  --minutes N   how long (1)
  --seed N      selects the nodes and when they are killed; the timing is that of the machine (1)
  --pause MS    between two jobs that one of ten callers adds, to leave the processor to others (0)`

const { values } = parseArgs({
  options: {
    minutes: { type: 'string', default: '1' },
    seed: { type: 'string', default: '1' },
    pause: { type: 'string', default: '0' },
    help: { type: 'boolean', default: false }
  }
})

const killsOfRound = 4
const addersCount = 10
const lockDuration = 3000

interface Data {
  readonly number: number
}

/** Kills a node, or at times all of them, and starts them again. Returns what it has killed. */
async function killSome(nodes: LocalNodes, random: Random): Promise<string> {
  const killed = random.chance(0.15) ? nodes.ids : [nodes.ids[random.below(nodes.ids.length)]!]
  await Promise.all(killed.map(id => nodes.kill(id)))
  await sleep(random.below(3000))
  await Promise.all(killed.map(id => nodes.start(id)))
  return killed.join('+')
}

/** Works on a queue of its own, and returns what was wrong. */
async function runRound(name: string, nodes: LocalNodes, random: Random): Promise<readonly string[]> {
  const { connection } = nodes
  const queue = new Queue<Data>(name, { connection })
  /** How often each job was done. */
  const runs = new Map<number, number>()
  const work = async ({ data: { number } }: { readonly data: Data }): Promise<void> => {
    await sleep(number % 20)
    runs.set(number, (runs.get(number) ?? 0) + 1)
  }
  const options = { connection, concurrency: 10, lockDuration, stalledInterval: 1000, maxStalledCount: 1000 }
  const workers = [1, 2].map(() => new Worker<Data>(name, work, options))
  // The connections to killed nodes fail.
  queue.on('error', () => {})
  for (const worker of workers) worker.on('error', () => {})

  let added = 0
  const end = new AbortController()
  const add = async (): Promise<void> => {
    while (!end.signal.aborted) {
      const number = added++
      // With an id of its own, a job is added once even if the call is repeated.
      const attempt = (): Promise<unknown> => queue.add('number', { number }, { jobId: `number-${number}` })
      while (!(await attempt().then(Boolean, () => false))) await sleep(100)
      await sleep(Number(values.pause))
    }
  }
  const adders = Array.from({ length: addersCount }, add)
  const killed: string[] = []
  while (killed.length < killsOfRound) {
    await sleep(random.below(5000))
    killed.push(await killSome(nodes, random))
  }
  end.abort()
  await Promise.all(adders)

  const problems: string[] = []
  const done = (): Promise<number> => queue.getCompletedCount().catch(() => 0)
  const deadline = performance.now() + 120_000
  while ((await done()) !== added && performance.now() < deadline) await sleep(200)
  if ((await done()) !== added)
    problems.push(`of ${added} jobs some are not completed: ${JSON.stringify(await queue.getJobCounts())}`)
  let repeated = 0
  for (let number = 0; number < added; number++) {
    const count = runs.get(number) ?? 0
    if (count === 1) continue
    repeated++
    const job = await queue.getJob(`number-${number}`)
    if (job === undefined || count === 0 || count > 1 + job.stalledCounter)
      problems.push(`job ${number} was done ${count} times, and stalled ${job?.stalledCounter} times`)
  }
  console.log(
    `${name}: killed ${killed.join(', ')}; ${added} jobs, ${repeated} of them done again after they had stalled`
  )
  await Promise.all(workers.map(worker => worker.close()))
  await queue.obliterate({ force: true })
  await queue.close()
  return problems
}

if (values.help) console.log(usage)
else {
  const random = new Random(Number(values.seed), 'bullmq')
  const nodes = await LocalNodes.start()
  const end = performance.now() + 60_000 * Number(values.minutes)
  let problems: readonly string[] = []
  for (let round = 1; performance.now() < end && problems.length === 0; round++)
    problems = await runRound(`round-${round}`, nodes, random)
  for (const problem of problems) console.error(problem)
  process.exit(problems.length === 0 ? 0 : 1)
}
