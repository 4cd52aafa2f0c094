// A worker: registers with its queue, runs the jobs that its dispatcher claims, and releases those of dead workers.
//
// One lease, that of the registration, keeps all claims of the worker alive, however long its jobs take. A worker that
// loses it registers again under a new name.

import { letExpireSoon } from '../lock/lease.ts'
import { checkFunction, rejectUnknownOptions } from '../options.ts'
import { Dispatcher, type Slots } from './dispatcher.ts'
import { type JobHandler, JobRun } from './job-run.ts'
import { type Claim, type Registration, registrationsPrefix } from './job-table.ts'
import { parseDelay, type WorkerStopOptions } from './queue-options.ts'
import { Wakeup } from './wakeup.ts'
import { claimLostError, type WorkerContext } from './worker-context.ts'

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

/** The implementation of `QueueWorker`. It owns the slots that the dispatcher fills with jobs. */
export class RunningWorker<V> implements QueueWorker, Slots {
  readonly #context: WorkerContext
  readonly #handler: JobHandler<V>
  readonly #decode: (claim: Claim) => V
  readonly #dispatcher: Dispatcher
  /** The running jobs, each with its end. */
  readonly #runs = new Map<JobRun, Promise<void>>()
  readonly #stopping = new AbortController()
  readonly #ended: Promise<void>
  #registration: Registration | null = null
  /** The runs whose handler has not ended. */
  #handling = 0
  #hasGivenUp = false

  /** @throws StrettoError BAD_REQUEST */
  constructor(context: WorkerContext, handler: JobHandler<V>, decode: (claim: Claim) => V) {
    checkFunction(handler, 'handler')
    this.#context = context
    this.#handler = handler
    this.#decode = decode
    this.#dispatcher = new Dispatcher(context, this)
    this.#ended = this.#work()
  }

  /**
   * A slot is free as soon as its handler has ended, so that the outcome and the next claim share one log entry. Only
   * one outcome for each slot may be pending.
   */
  get free(): number {
    const { concurrency } = this.#context.settings
    return Math.min(concurrency - this.#handling, 2 * concurrency - this.#runs.size)
  }

  fill(claim: Claim, registration: Registration): void {
    const run = new JobRun(this.#context, registration, claim)
    const handled = (): void => {
      this.#handling--
      this.#dispatcher.slotFreed()
    }
    this.#handling++
    const ended = run.run(this.#handler, this.#decode, handled).then(() => {
      this.#runs.delete(run)
      this.#dispatcher.slotFreed()
    })
    this.#runs.set(run, ended)
    if (this.#hasGivenUp) run.handBack()
    else if (registration.lock.signal.aborted) run.warn()
  }

  async stop(options: WorkerStopOptions = {}): Promise<void> {
    rejectUnknownOptions(options, ['timeout'])
    const ms = parseDelay(options.timeout ?? stopMsDefault, 'timeout')
    this.#stopping.abort()
    if (await this.#endsWithin(ms)) return
    this.#hasGivenUp = true
    for (const run of this.#runs.keys()) run.handBack()
    // If the cluster does not answer, the end of the registration stops all retries, and other
    // workers release the jobs.
    if (!(await this.#endsWithin(this.#context.jobs.session.timeoutMs))) await this.#unregister()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop()
  }

  #endsWithin(ms: number): Promise<boolean> {
    const ended = new Wakeup(this.#context.jobs.env)
    void this.#ended.then(ended.set)
    return ended.wait(new AbortController().signal, ms)
  }

  async #work(): Promise<void> {
    const { jobs, settings } = this.#context
    const { signal } = this.#stopping
    while (!signal.aborted && !jobs.session.isClosing) {
      const registration = await this.#context.persist(() => jobs.register(settings.ttlMs, signal), signal)
      if (registration === undefined) break
      this.#registration = registration
      await this.#serve(registration)
    }
    await Promise.all(this.#runs.values())
    await this.#unregister()
  }

  /** Returns when the registration is lost or the worker stops. Its jobs may still be running. */
  async #serve(registration: Registration): Promise<void> {
    const lost = registration.lock.signal
    const stopping = this.#stopping.signal
    const ended = new AbortController()
    const end = (): void => ended.abort()
    lost.addEventListener('abort', () => {
      end()
      for (const run of this.#runs.keys()) if (run.registration === registration) run.warn()
    })
    stopping.addEventListener('abort', end)
    if (lost.aborted || stopping.aborted) end()
    await Promise.all([this.#dispatcher.run(registration, ended.signal), this.#recover(ended.signal)])
    stopping.removeEventListener('abort', end)
  }

  /** Releases abandoned claims at the start, and whenever a registration ends. */
  async #recover(signal: AbortSignal): Promise<void> {
    const { jobs } = this.#context
    const follow = async (): Promise<void> => {
      for await (const _ of jobs.changes(registrationsPrefix, 'delete', signal)) {
        const claims = await jobs.abandonedClaims({ signal })
        await Promise.all(claims.map(claim => this.#releaseAbandoned(claim)))
      }
    }
    while (!signal.aborted) await this.#context.persist(follow, signal)
  }

  /** It counts as a failure, so that a job which crashes its process ends as a dead job. */
  async #releaseAbandoned(claim: Claim): Promise<void> {
    const error = claimLostError('its worker died, was closed, or was paused or cut off for longer than its ttl')
    // All workers try this, and only the one that succeeds reports it.
    if (await this.#context.jobs.release(claim, this.#context.releaseAfter(claim, error)))
      this.#context.reportAttempt(claim, error)
  }

  async #unregister(): Promise<void> {
    const registration = this.#registration
    this.#registration = null
    if (registration !== null) await letExpireSoon(registration.lock.release(), this.#context.jobs.env)
  }
}
