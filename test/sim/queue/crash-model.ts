// Two queues in one process that crashes once or twice, with jobs that await the results of other jobs.
//
// The model sees only when handlers start and end. It requires both sides of the rule for suspects: nothing starts
// beside one before the stated limit, and no job waits beyond it, so that all are completed.
import { Random } from '../../../lib/base/random.ts'
import type { Client } from '../../../lib/client/kv-client.ts'
import { type ActiveJob, createQueue } from '../../../lib/queue/queue.ts'
import { check } from '../../../lib/sim/oracle/violation.ts'
import { SimClients } from '../../helpers/sim/sim-clients.ts'
import { never } from '../../helpers/sim/sim-queues.ts'

/** The queue of a job, then that of the job that it adds and awaits, and so on. */
type Chain = readonly number[]

interface Run {
  readonly queue: number
  readonly losses: number
  readonly at: number
}

const ttlMs = 4_000
/** A handler starts a little later than its worker decides. */
const claimMs = 200
/** What polls, and the short jobs of its own queue, can add to the wait of a job. */
const slackMs = 5_000
const placements = [{}, { priority: 2 }, { group: 'g' }]
const aloneMsOf = ({ losses }: Run): number => (losses === 1 ? 5 : 100) * ttlMs
const waitMsOf = ({ losses }: Run): number => (losses === 1 ? 10_000 : 10 * ttlMs)

/** Returns how many jobs have started beside a suspect. @throws if the rule is broken */
export async function runCrashSeed(seed: number): Promise<number> {
  return await new CrashTrial(await new SimClients(seed, 1).awaitBootstrap(), seed).run()
}

class CrashTrial {
  readonly #sim: SimClients
  readonly #seed: number
  readonly #random: Random
  /** The jobs of queue 1 then await nothing, so only the other queue can hold them up. */
  readonly #isOneWay: boolean
  readonly #running = new Set<Run>()
  readonly #faults: string[] = []
  #crashedAt = 0
  #overlaps = 0

  constructor(sim: SimClients, seed: number) {
    this.#sim = sim
    this.#seed = seed
    this.#random = new Random(seed, 'crashes')
    this.#isOneWay = seed % 2 === 0
  }

  async run(): Promise<number> {
    const [sim, random] = [this.#sim, this.#random]
    const chains: Chain[] = this.#isOneWay
      ? Array.from({ length: 1 + random.below(4) }, () => [0, 1])
      : [[0, random.below(2), 0], [1]]
    const { db } = sim.client()
    const results = chains.map((chain, at) => this.#addAndAwait(db, `${at}`, chain))
    for (let crashes = this.#seed % 4 === 2 ? 2 : 1; crashes > 0; crashes--) {
      const client = this.#startProcess(false)
      await this.#require('all jobs start', () => this.#running.size === chains.flat().length)
      sim.die(client)
      this.#running.clear()
      this.#crashedAt = sim.now
    }
    this.#startProcess(true)
    let completed = 0
    for (const result of results) void result.then(end => end?.state === 'completed' && completed++)
    await this.#require('all jobs are completed', () => completed === chains.length)
    return this.#overlaps
  }

  async #require(goal: string, isReached: () => boolean): Promise<void> {
    if (!(await this.#sim.cluster.runAsync(300_000, isReached))) this.#faults.push(`not ${goal}`)
    check(this.#faults.length === 0, 'IF3', () => `seed ${this.#seed}: ${this.#faults.join('; ')}`)
  }

  async #addAndAwait(db: Client, id: string, chain: Chain) {
    const queue = createQueue<Chain>(db, `queue${chain[0]}`)
    await queue.add(chain, { id, keepResult: '1h', ...placements[this.#random.below(placements.length)] })
    return await queue.result(id)
  }

  #startProcess(endsJobs: boolean) {
    const sim = this.#sim
    const client = sim.client()
    const handle = async ({ id, data, attempt }: ActiveJob<Chain>): Promise<void> => {
      const run = { queue: data[0]!, losses: attempt - 1, at: sim.now }
      this.#judgeStart(run, endsJobs)
      this.#running.add(run)
      if (data.length > 1) await this.#addAndAwait(client.db, `${id}+`, data.slice(1))
      else if (!endsJobs) await never
      this.#running.delete(run)
    }
    for (const queue of [0, 1]) {
      // The jobs of queue 0 return first, and so find the jobs that they await still waiting.
      const options = { concurrency: 8, ttl: ttlMs, backoff: () => 1_000 * queue, onError() {} }
      createQueue<Chain>(client.db, `queue${queue}`).work(handle, options)
    }
    return client
  }

  #judgeStart(run: Run, endsJobs: boolean): void {
    const waitedMs = run.at - this.#crashedAt
    for (const suspect of [...this.#running].filter(({ losses }) => losses > 0)) {
      this.#overlaps++
      const isAlone = run.at + claimMs < suspect.at + aloneMsOf(suspect)
      if (isAlone && (run.queue === suspect.queue || waitedMs < waitMsOf(run)))
        this.#faults.push(`${JSON.stringify(run)} starts beside ${JSON.stringify(suspect)}`)
    }
    if (endsJobs && this.#isOneWay && run.queue === 1 && waitedMs > ttlMs + waitMsOf(run) + slackMs)
      this.#faults.push(`${JSON.stringify(run)} has waited for ${waitedMs} ms`)
  }
}
