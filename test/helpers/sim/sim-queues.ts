// Producers and workers of job queues in a simulated cluster. Each worker is a process of its own.
import type { Test } from 'tap'
import type { Client } from '../../../lib/client/kv-client.ts'
import type { StandardSchema } from '../../../lib/client/values/schema.ts'
import { type ActiveJob, createQueue, type JobQueue, type WorkerOptions } from '../../../lib/queue/queue.ts'
import { SimClients } from './sim-clients.ts'

export const noJobs = { waiting: 0, delayed: 0, active: 0, dead: 0 }
export const never = new Promise<void>(() => {})

/** What a handler can use of its process. */
export interface WorkerProcess {
  readonly db: Client
  readonly sleep: (ms: number) => Promise<void>
  readonly crash: () => Promise<void>
}

/** One queue in a cluster of one node, which is enough for all that does not concern faults of nodes. */
export class SimQueue {
  readonly sim: SimClients
  readonly db: Client
  readonly queue: JobQueue
  /** The attempts of all workers, in the order of their starts. */
  readonly runs: { readonly job: ActiveJob<unknown>; readonly at: number; readonly worker: number }[] = []
  readonly errors: unknown[] = []
  #workerCount = 0

  private constructor(sim: SimClients) {
    this.sim = sim
    this.db = sim.client().db
    this.queue = createQueue(this.db, 'jobs')
  }

  static start(t: Test): Promise<SimQueue> {
    return SimQueue.withSeed(t.name.length)
  }

  static async withSeed(seed: number): Promise<SimQueue> {
    return new SimQueue(await new SimClients(seed, 1).awaitBootstrap())
  }

  get started(): unknown[] {
    return this.runs.map(({ job }) => job.data)
  }

  /** A producer whose wall clock is ahead by `ms`. */
  producer(ms: number): JobQueue {
    const { db } = this.sim.client()
    Object.assign(db.internals.session.context.env, { wallClock: () => this.sim.now + ms })
    return createQueue(db, 'jobs')
  }

  work(
    handler: (job: ActiveJob<unknown>, process: WorkerProcess) => unknown = () => {},
    options: WorkerOptions = {},
    schema?: StandardSchema
  ) {
    const { sim } = this
    const client = sim.client()
    const number = this.#workerCount++
    const process: WorkerProcess = {
      db: client.db,
      sleep: ms => new Promise(resolve => void sim.cluster.world.after(ms, client.processRun, resolve)),
      crash: () => (sim.die(client), never)
    }
    const run = (job: ActiveJob<unknown>): unknown => {
      this.runs.push({ job, at: sim.now, worker: number })
      return handler(job, process)
    }
    const onError = (error: unknown): number => this.errors.push(error)
    return { client, ...process, worker: createQueue(client.db, 'jobs', schema).work(run, { onError, ...options }) }
  }

  /** Advances virtual time until this many attempts have started, and a little further for their outcomes. */
  async untilStarted(count: number, ms = 60_000): Promise<void> {
    await this.sim.rest(1)
    if (!(await this.sim.cluster.runAsync(ms, () => this.runs.length >= count)))
      throw new Error(`only ${this.runs.length} of ${count} attempts have started`)
    await this.sim.rest(200)
  }

  /** The keys of the queue, without those of locks, which last as long as a worker. */
  async keys(): Promise<string[]> {
    const entries = await this.sim.end(this.db.namespace('\0jobqueue\0jobs\0').range({ keysOnly: true }).toArray())
    return entries.map(({ key }) => key).filter(key => !key.startsWith('\0'))
  }
}
