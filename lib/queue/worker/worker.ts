// A worker: registers with its queue, runs the jobs that its dispatcher claims, and releases those of dead workers.
//
// One lease, that of the registration, keeps all claims of the worker alive, however long its jobs take. A worker that
// loses it registers again under a new name.
import { hasHadAnswer } from '../../client/connection/seen-state.ts'
import { letExpireSoon } from '../../client/lock/lease.ts'
import { checkFunction, rejectUnknownOptions } from '../../client/options.ts'
import { cancelKey, cancelPrefix, idOfPosition } from '../format/queue-keys.ts'
import { isRun, parkedPrefix } from '../format/schedule-times.ts'
import { parseDelay, type WorkerStopOptions } from '../queue-options.ts'
import { mayBeSchedule } from '../store/job-listing.ts'
import type { JobClaim } from '../store/job-table.ts'
import { type Claim, hasJob, type Registration } from '../store/job-table.ts'
import { StagedJobs } from '../store/staged-jobs.ts'
import { adoptStrandedReplacements } from '../store/stranded-replacements.ts'
import { Dispatcher, type Slots } from './dispatcher.ts'
import { type JobHandler, JobRun } from './job-run.ts'
import { claimKeys, findAbandoned, newWorkerStem, register, registrationsPrefix } from './registration.ts'
import { decideRelease, storeRelease } from './release.ts'
import { Wakeup } from './wakeup.ts'
import { claimLostError, pauseMs, type WorkerContext } from './worker-context.ts'

/** Runs the jobs of a queue until it is stopped or its client is closed. Create it with `queue.work(handler)`. */
export interface QueueWorker extends AsyncDisposable {
  /**
   * Takes no more jobs, and resolves when the running ones have ended. Call it before you close the client.
   *
   * @example
   * await worker.stop({ timeout: '10s' })
   */
  stop(options?: WorkerStopOptions): Promise<void>
}

const stopMsDefault = 30_000
/** How often `awaitOthers` looks at the claims of the other workers. */
const othersPollMs = 100
/**
 * At most this many jobs give up their slots while a full quota refuses their outcomes. Without a limit, the worker
 * could run the handlers of the whole queue and complete none of the jobs.
 */
const waitingForRoomMax = 100

/**
 * The implementation of `QueueWorker`. It owns the slots that the dispatcher fills with jobs.
 * @internal
 */
export class RunningWorker implements QueueWorker, Slots {
  readonly #context: WorkerContext
  readonly #handler: JobHandler<unknown>
  readonly #dispatcher: Dispatcher
  /** The running jobs, each with its end. */
  readonly #runs = new Map<JobRun, Promise<void>>()
  readonly #stopping = new AbortController()
  readonly #ended: Promise<void>
  #registration: Registration | null = null
  readonly #stem: string
  #registrations = 0
  /** The runs that occupy a slot. */
  readonly #handling = new Set<JobRun>()
  /** The runs whose outcome a full quota refuses. They occupy no slot, because completing other jobs frees space. */
  readonly #waitingForRoom = new Set<JobRun>()
  #hasGivenUp = false

  /** @throws StrettoError BAD_REQUEST */
  constructor(context: WorkerContext, handler: JobHandler<unknown>) {
    checkFunction(handler, 'handler')
    this.#context = context
    this.#handler = handler
    this.#stem = newWorkerStem(context.jobs)
    this.#dispatcher = new Dispatcher(context, this)
    this.#ended = this.#work()
  }

  /**
   * A slot is free as soon as its handler has ended, so that the outcome and the next claim share one log entry. At
   * most one outcome for each slot may be on its way to the store.
   *
   * A job whose group may be at its limit keeps its slot until its outcome is stored. The group cannot start its next
   * job before that, so a less urgent job would otherwise take the slot.
   */
  get free(): number {
    const { concurrency } = this.#context.settings
    return Math.min(concurrency - this.#handling.size, 2 * concurrency - this.#runs.size + this.#waitingForRoom.size)
  }

  get isEmpty(): boolean {
    return this.#runs.size === 0
  }

  async fill(claim: Claim, registration: Registration): Promise<void> {
    const context = this.#context
    if (!hasJob(claim))
      return void (await context.persist(() => context.jobs.endClaim(claim, { writes: [] }), registration.signal))
    const run: JobRun = new JobRun(context, registration, claim, () => this.#setAside(run))
    const isOfGroup = claim.group !== undefined
    let keepsSlot = false
    const handled = (isCompleted: boolean): void => {
      keepsSlot = isOfGroup && (!isCompleted || this.#mayBeBlocked(claim))
      if (keepsSlot) return
      this.#handling.delete(run)
      this.#dispatcher.slotFreed(isOfGroup)
    }
    this.#handling.add(run)
    const ended = run.run(this.#handler, handled).then(() => {
      this.#runs.delete(run)
      this.#handling.delete(run)
      this.#waitingForRoom.delete(run)
      this.#dispatcher.slotFreed(keepsSlot)
    })
    this.#runs.set(run, ended)
    if (this.#hasGivenUp) run.handBack()
    else if (registration.signal.aborted) run.warn()
    await ended
  }

  async stop(options: WorkerStopOptions = {}): Promise<void> {
    rejectUnknownOptions(options, ['timeout', 'awaitOthers'])
    const { env, session } = this.#context.jobs
    const ms = parseDelay(options.timeout ?? stopMsDefault, 'timeout')
    const deadline = env.now() + ms
    this.#stopping.abort()
    if (await this.#endsWithin(ms)) return options.awaitOthers === true ? await this.#awaitOthers(deadline) : undefined
    this.#hasGivenUp = true
    for (const run of this.#runs.keys()) run.handBack()
    // If the cluster does not answer, the end of the registration stops all retries, and other
    // workers release the jobs.
    if (!(await this.#endsWithin(session.timeoutMs))) await this.#unregister()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop()
  }

  #setAside(run: JobRun): void {
    // The handler of an attempt that has timed out may still be trying to complete it.
    if (!this.#runs.has(run) || this.#waitingForRoom.size === waitingForRoomMax) return
    this.#waitingForRoom.add(run)
    this.#handling.delete(run)
    this.#dispatcher.slotFreed(false)
  }

  /** Whether the group may be unable to start another job until this one has ended. Other workers are not counted. */
  #mayBeBlocked({ group, record }: JobClaim): boolean {
    if (isRun(record) || this.#context.hasSeenSettings) return true
    let left = record.concurrency ?? Infinity
    if (left > this.#runs.size) return false
    for (const { claim } of this.#runs.keys()) if (claim.group === group) left--
    return left <= 0
  }

  #endsWithin(ms: number): Promise<boolean> {
    const ended = new Wakeup(this.#context.jobs.env)
    void this.#ended.then(ended.set)
    return ended.wait(new AbortController().signal, ms)
  }

  /** Waits only for the claims that exist now: in a rolling deploy, the other workers go on. */
  async #awaitOthers(deadline: number): Promise<void> {
    const { jobs } = this.#context
    // An instance that still waits for its cluster, or has handed the backup over, is not part of a working majority.
    // Its read would only time out, and the platform might kill the instance before that.
    if (!hasHadAnswer(jobs.session.context)) return
    const read = (): Promise<string[]> =>
      claimKeys(jobs, { timeout: Math.max(1, Math.min(deadline - jobs.env.now(), jobs.session.timeoutMs)) })
    try {
      for (let left = await read(); left.length > 0 && jobs.env.now() + othersPollMs < deadline; ) {
        await new Promise<void>(resolve => void jobs.env.after(othersPollMs, resolve))
        const current = new Set(await read())
        left = left.filter(key => current.has(key))
      }
    } catch {
      // The cluster does not answer. Either the other instances have finished their jobs and stopped, or they cannot
      // complete them anyway. In both cases there is nothing to wait for.
    }
  }

  async #work(): Promise<void> {
    const { signal } = this.#stopping
    while (!signal.aborted && !this.#context.jobs.session.isClosing) {
      const registration = await this.#context.persist(() => this.#register(signal), signal)
      if (registration === undefined) break
      await this.#serve(registration)
    }
    await Promise.all(this.#runs.values())
    await this.#unregister()
  }

  async #register(signal: AbortSignal): Promise<Registration> {
    const { jobs, settings } = this.#context
    // The worker needs the time of the nodes from the start, because it may have to plan retries for a lost worker.
    await jobs.awaitClock({ signal })
    const registration = await register(jobs, this.#stem, ++this.#registrations, { ttl: settings.ttlMs, signal })
    this.#registration = registration
    void this.#followRemovals(registration)
    registration.signal.addEventListener('abort', () => {
      for (const run of this.#runs.keys()) if (run.registration === registration) run.warn()
    })
    return registration
  }

  /** Returns when the registration is lost or the worker stops. Its jobs may still be running. */
  async #serve(registration: Registration): Promise<void> {
    const causes = [registration.signal, this.#stopping.signal]
    const ended = new AbortController()
    const end = (): void => ended.abort()
    for (const cause of causes) cause.addEventListener('abort', end)
    if (causes.some(({ aborted }) => aborted)) end()
    const { signal } = ended
    await Promise.all([
      this.#dispatcher.run(registration, signal),
      this.#recover(registration, signal),
      this.#unpark(signal),
      this.#adoptReplacements(signal)
    ])
    for (const cause of causes) cause.removeEventListener('abort', end)
  }

  /** Releases abandoned claims at the start, and whenever a registration ends. */
  async #recover({ name }: Registration, signal: AbortSignal): Promise<void> {
    const { jobs, left } = this.#context
    const follow = async (): Promise<void> => {
      for await (const _ of jobs.changes(registrationsPrefix, 'delete', signal)) {
        // A worker has ended, so the jobs that this one has left to others may have nobody else to run them.
        left.clear()
        for (let isSettled = false; !isSettled; ) {
          const { claims, mustLookAgain } = await findAbandoned(jobs, { signal })
          await Promise.all(claims.map(claim => this.#releaseAbandoned(claim, name)))
          isSettled = !mustLookAgain || (await new Wakeup(jobs.env).wait(signal, pauseMs))
        }
      }
    }
    while (!signal.aborted) await this.#context.persist(follow, signal)
  }

  async #releaseAbandoned(claim: Claim, worker: string): Promise<void> {
    const context = this.#context
    if (!hasJob(claim)) return void (await context.jobs.endClaim(claim, { writes: [] }))
    const error = claimLostError('its worker died, was closed, or was paused or cut off for longer than its ttl')
    const release = await decideRelease(context, claim, { kind: 'lost', error }, worker)
    // All workers try this, and only the one that succeeds reports it.
    if (await storeRelease(context, claim, release)) context.reportAttempt(claim, error)
  }

  /** Gives the schedules with a cron expression their next time, after a worker of 0.3.0 has run them. */
  async #unpark(signal: AbortSignal): Promise<void> {
    const { jobs } = this.#context
    const follow = async (): Promise<void> => {
      for await (const _ of jobs.changes(parkedPrefix, 'put', signal)) {
        for await (const position of jobs.store.range({ prefix: parkedPrefix, signal })) {
          if (mayBeSchedule(position))
            await StagedJobs.transact(jobs, staged => staged.unpark(idOfPosition(position.key)), { signal })
        }
      }
    }
    while (!signal.aborted) await this.#context.persist(follow, signal)
  }

  async #adoptReplacements(signal: AbortSignal): Promise<void> {
    const { jobs } = this.#context
    while (!signal.aborted && !jobs.session.isClosing)
      await this.#context.persist(() => adoptStrandedReplacements(jobs, signal), signal)
  }

  /** Ends the runs whose jobs are removed with `force`, until the registration ends. */
  async #followRemovals({ name, signal }: Registration): Promise<void> {
    const { jobs } = this.#context
    const prefix = cancelPrefix(name)
    const follow = async (): Promise<void> => {
      for await (const keys of jobs.changes(prefix, 'put', signal)) {
        const notices = new Set(keys)
        for (const run of this.#runs.keys())
          if (notices.has(cancelKey(name, run.claim.id, run.claim.token))) run.cancel()
      }
    }
    while (!signal.aborted && !jobs.session.isClosing) await this.#context.persist(follow, signal)
  }

  async #unregister(): Promise<void> {
    const { jobs } = this.#context
    const ends = [this.#registration?.release() ?? Promise.resolve(), jobs.dropOldReserve()]
    this.#registration = null
    await Promise.all(ends.map(end => letExpireSoon(end, jobs.env)))
  }
}
