// A workload for job queues: producers and workers with the production client, whose processes die, stall and stop.
//
// A producer adds each job in one transaction with the key `added/<id>`. A handler completes it in one transaction with
// a counter `done/<id>`. At the end each added job must have the count 1 (invariant IF3).
import { StrettoError } from '../../base/errors.ts'
import { Client } from '../../client/kv-client.ts'
import { type ActiveJob, type CreateQueue, createQueue, type JobQueue, type QueueWorker } from '../../client/queue.ts'
import type { SimCluster } from '../cluster.ts'
import { check } from '../oracle/violation.ts'
import { CallerGroup } from './caller-group.ts'
import { CallTracker, callMsMax, SimulatedCaller, type Workload, type WorkloadParts } from './workload.ts'

const workerCount = 3
const ttlMs = 1_500
/** With this ttl, a dead worker keeps its place in the line of idle workers, and the others must get past it. */
const longTtlMs = 12_000
/** The wall clocks of the processes differ by up to this much. */
const skewMsMax = 400
const drainMsMax = 45_000

interface Work {
  /** The job must not run before this time of the wall clock. */
  readonly notBefore: number
}

interface Process {
  readonly caller: SimulatedCaller
  readonly db: Client
  readonly queue: JobQueue<Work>
  readonly wallClock: () => number
  readonly close: () => Promise<void>
}

/** The `Workload` that checks that every job is completed exactly once. */
export class QueueWorkload implements Workload {
  readonly hosts: readonly string[]
  readonly mayRest = true
  /** How often each kind of event has occurred, so that a test can see what its seeds have covered. */
  readonly events = { completed: 0, fenced: 0, killed: 0, stalled: 0, stopped: 0, revived: 0 }
  readonly #cluster: SimCluster
  readonly #releases: readonly CreateQueue[]
  readonly #calls: CallTracker
  readonly #producers: CallerGroup<Process>
  /** The ids of the jobs whose transaction was acknowledged. */
  readonly #acknowledged = new Set<string>()
  #lastId = 0
  #finalReads = 0

  /** @param releases - Each process takes its `createQueue` from one of these. */
  constructor(parts: WorkloadParts, releases: readonly CreateQueue[] = [createQueue]) {
    this.#releases = releases
    this.#cluster = parts.cluster
    this.#calls = new CallTracker(parts)
    this.#producers = new CallerGroup(parts, this.#calls, {
      first: 0,
      count: parts.clients,
      restMsMax: 200,
      connect: caller => this.#connect(caller),
      round: (_, process) => this.#produce(process)
    })
    const workerHosts = Array.from({ length: workerCount }, (_, at) => `c${100 + at}`)
    this.hosts = [...this.#producers.callers.map(({ host }) => host), ...workerHosts]
  }

  get operations(): number {
    return this.#calls.operations
  }

  get pending(): number {
    return this.#calls.pending
  }

  start(): void {
    this.#producers.start()
    for (let at = 0; at < workerCount; at++) this.#calls.run(() => this.#superviseWorker(100 + at))
  }

  stop(): void {
    this.#producers.stop()
  }

  /** A new worker must be able to finish all that the others have left behind. */
  async readFinalState(): Promise<void> {
    const { caller, db, queue, close } = this.#connect(new SimulatedCaller(this.#cluster, 900 + this.#finalReads++))
    const worker = queue.work(job => this.#complete(db, job), {
      concurrency: 16,
      backoff: 10,
      ttl: 5_000,
      onError: this.#onError
    })
    const begun = this.#calls.now
    for (let left = Infinity; left > 0; await caller.sleep(200)) {
      check(this.#calls.now - begun < drainMsMax, 'IF3', () => `${left} jobs are left after ${drainMsMax} ms`)
      try {
        for (const { id } of (await queue.dead()).jobs) if (await queue.retry(id)) this.events.revived++
        left = Object.values(await queue.counts()).reduce((sum, count) => sum + count)
      } catch (error) {
        this.#onError(error)
      }
    }
    await worker.stop()
    const read = (prefix: string) => db.namespace(prefix).range({ timeout: 10_000 }).toArray()
    const added = new Set((await read('added/')).map(({ key }) => key))
    const done = new Map((await read('done/')).map(({ key, value }) => [key, value]))
    for (const id of this.#acknowledged) check(added.has(id), 'IF3', () => `the transaction of job ${id} is lost`)
    for (const id of added)
      check(done.get(id) === '1', 'IF3', () => `job ${id} is completed ${done.get(id) ?? 0} times`)
    for (const id of done.keys()) check(added.has(id), 'IF3', () => `job ${id} ran although its transaction failed`)
    await close()
    // Reads that the worker has aborted wait at a node without a leader until their deadline.
    await caller.sleep(callMsMax)
  }

  /** `readFinalState` makes all checks. */
  check(): void {}

  #connect(caller: SimulatedCaller): Process {
    const { world } = this.#cluster
    const skew = caller.random.below(skewMsMax)
    const wallClock = (): number => Math.floor(world.now) + skew
    const parts = { ...caller.parts, env: { ...caller.env, wallClock } }
    const db = new Client<string>(parts, caller.endpoints, { timeout: callMsMax })
    const queue = this.#releases[caller.random.below(this.#releases.length)]!<Work>(db, 'work')
    return { caller, db, queue, wallClock, close: () => db.close() }
  }

  async #produce({ caller: { process, random }, db, queue, wallClock }: Process): Promise<void> {
    // Some ids are used again, whether or not their first transaction was applied.
    const id = String(this.#lastId > 0 && random.below(5) === 0 ? 1 + random.below(this.#lastId) : ++this.#lastId)
    const notBefore = random.below(3) === 0 ? wallClock() + 100 + random.below(2_000) : 0
    await this.#calls.make(process, `add job ${id}`, () =>
      db.transact(tx => {
        tx.put(`added/${id}`, '')
        tx.in(queue).add({ notBefore }, { id, at: notBefore })
      })
    )
    this.#acknowledged.add(id)
  }

  /** Runs one worker process after the other. Its timers belong to a process that never fails. */
  async #superviseWorker(number: number): Promise<void> {
    const supervisor = new SimulatedCaller(this.#cluster, number + 100)
    const { random } = supervisor
    while (!this.#producers.stopped) {
      const process = this.#connect(new SimulatedCaller(this.#cluster, number))
      const { processRun, host } = process.caller
      const worker = this.#startWorker(process, 1 + random.below(4))
      await supervisor.sleep(200 + random.below(3_000))
      if (random.below(2) === 0) {
        this.events.stalled++
        const ms = random.below(3 * ttlMs)
        processRun.stalledUntil = this.#calls.now + ms
        await supervisor.sleep(ms + random.below(1_000))
      }
      if (random.below(2) === 0 && !this.#producers.stopped) {
        this.events.stopped++
        await Promise.race([worker.stop({ timeout: random.below(500) }), supervisor.sleep(1_000)])
      } else this.events.killed++
      processRun.over = true
      this.#cluster.memoryNetwork.kill(host)
    }
  }

  #startWorker({ caller, db, queue, wallClock }: Process, concurrency: number): QueueWorker {
    const { random } = caller
    const handler = async (job: ActiveJob<Work>): Promise<void> => {
      const early = job.data.notBefore - wallClock()
      // A job that has returned to the queue is due immediately, also for a worker whose clock is behind.
      check(early <= skewMsMax, 'IF3', () => `job ${job.id} runs ${early} ms early`)
      await caller.sleep(random.below(20) === 0 ? 2 * ttlMs : random.below(150))
      if (random.below(5) === 0) throw plannedFailure
      await this.#complete(db, job)
    }
    const ttl = random.below(4) === 0 ? longTtlMs : ttlMs
    return queue.work(handler, { concurrency, attempts: 3, backoff: 50, ttl, onError: this.#onError })
  }

  async #complete(db: Client, job: ActiveJob<Work>): Promise<void> {
    await job.complete(async tx => {
      const done = tx.in(db)
      done.put(`done/${job.id}`, String(Number((await done.get(`done/${job.id}`))?.value ?? 0) + 1))
    })
    this.events.completed++
  }

  readonly #onError = (error: unknown): void => {
    if (error instanceof StrettoError) this.events.fenced += error.code === 'FENCED' ? 1 : 0
    else if (error !== plannedFailure) this.#cluster.fail(error as Error)
  }
}

const plannedFailure = new Error('the handler fails')
