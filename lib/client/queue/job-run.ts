// One attempt at a job: calls the handler, and then completes or releases the claim.
import { StrettoError } from '../../base/errors.ts'
import { textOfThrown } from '../../base/message-text.ts'
import { LazySignal } from '../lock/lazy-signal.ts'
import { type CallOptions, checkFunction, knownOptions, rejectUnknownOptions } from '../options.ts'
import type { Transaction } from '../txn/optimistic-txn.ts'
import type { Claim, Registration, Release } from './job-table.ts'
import { claimLostError, type WorkerContext } from './worker-context.ts'

/** A job, as its handler gets it. */
export interface ActiveJob<V> {
  /** The id, which is the same in all attempts. Pass it to other systems as an idempotency key. */
  readonly id: string
  /** What was passed to `add`, after the schema of the queue. */
  readonly data: V
  /** 1 for the first attempt. */
  readonly attempt: number
  /** Aborts when the attempt should end: the worker may have lost the job, `timeout` has passed, or `stop` gives up. */
  readonly signal: AbortSignal
  /**
   * Completes the job and commits the writes of `body` in one transaction, exactly once over all attempts. `body` may
   * run several times, as in `transact`. Rejects with FENCED if the job has returned to the queue. If it rejects, the
   * attempt fails even if the handler catches the error.
   *
   * @example
   * await job.complete(tx => tx.in(sent).put(job.id, true))
   */
  complete<T>(body: (tx: Pick<Transaction<never>, 'in'>) => Promise<T> | T, options?: CallOptions): Promise<T>
}

/** Runs a job. The job is completed when the handler returns, and the attempt fails if it throws. */
export type JobHandler<V> = (job: ActiveJob<V>) => unknown

/** One claimed job, from the call of its handler to its outcome in the store. */
export class JobRun {
  readonly registration: Registration
  readonly #context: WorkerContext
  readonly #claim: Claim
  readonly #signal = new LazySignal()
  /** The last call of `job.complete`. */
  #completion: Promise<unknown> | null = null
  #isCompleted = false
  /** Ends the wait for the handler; null after that wait. A handler that returns gives null as its outcome. */
  #decide: ((outcome: Release | null) => void) | null = null

  constructor(context: WorkerContext, registration: Registration, claim: Claim) {
    this.#context = context
    this.registration = registration
    this.#claim = claim
  }

  /**
   * Never rejects. `decode` throws for data that the queue no longer accepts, which fails the attempt. `handled` is
   * called when the outcome is known, before it is stored.
   */
  async run<V>(handler: JobHandler<V>, decode: (claim: Claim) => V, handled: () => void): Promise<void> {
    const { timeoutMs } = this.#context.settings
    const outcome = new Promise<Release | null>(resolve => {
      this.#decide = resolve
    })
    const cancel = timeoutMs === null ? null : this.#context.jobs.env.after(timeoutMs, () => this.#timeOut(timeoutMs))
    this.#handle(handler, decode).then(
      () => this.#end(() => null),
      (error: unknown) => this.#fail(error)
    )
    const release = await outcome
    cancel?.()
    handled()
    if (!this.#isCompleted) await this.#settle(release)
  }

  /** The registration may have expired. The handler can still complete the job until another worker releases it. */
  warn(): void {
    this.#signal.abort(() =>
      claimLostError(`the registration of its worker has ended (${textOfThrown(this.registration.lock.signal.reason)})`)
    )
  }

  /** Stops waiting for the handler, and returns the job to the queue without counting a failure. */
  handBack(): void {
    this.#end(() => ({ error: null, delayMs: 0 }))
    this.#signal.abort(() => new StrettoError('STOPPED', 'the worker has stopped', { fate: 'unknown' }))
  }

  #timeOut(ms: number): void {
    const error = new StrettoError('TIMED_OUT', `the attempt took longer than ${ms} ms`, { fate: 'unknown' })
    this.#fail(error)
    this.#signal.abort(() => error)
  }

  #fail(error: unknown): void {
    this.#end(() => {
      this.#context.reportAttempt(this.#claim, error)
      return this.#context.releaseAfter(this.#claim, error)
    })
  }

  /** Only the first outcome counts. */
  #end(outcome: () => Release | null): void {
    const decide = this.#decide
    this.#decide = null
    decide?.(outcome())
  }

  async #handle<V>(handler: JobHandler<V>, decode: (claim: Claim) => V): Promise<void> {
    const signal = this.#signal
    await handler({
      id: this.#claim.id,
      data: decode(this.#claim),
      attempt: this.#claim.record.failures + 1,
      get signal() {
        return signal.signal
      },
      complete: (body, options = {}) => {
        const completion = this.#complete(body, options)
        // The worker awaits it, so a handler that does not causes no unhandled rejection.
        completion.catch(() => {})
        this.#completion = completion
        return completion
      }
    })
    // Completing the job after this has failed would lose the writes of the handler.
    await this.#completion
  }

  async #complete<T>(body: (tx: Transaction<Uint8Array>) => Promise<T> | T, options: CallOptions): Promise<T> {
    checkFunction(body, 'body')
    rejectUnknownOptions(options, knownOptions.call)
    // `body` may be fenced out of a lock of its own, which says nothing about the job.
    let hasReturned = false
    const run = async (tx: Transaction<Uint8Array>): Promise<T> => {
      hasReturned = false
      const result = await body(tx)
      hasReturned = true
      return result
    }
    try {
      const result = await this.#context.jobs.completeWith(this.#claim, run, options)
      this.#isCompleted = true
      return result
    } catch (error) {
      if (!(hasReturned && error instanceof StrettoError && error.code === 'FENCED')) throw error
      throw new StrettoError('FENCED', 'not applied: the job is completed, or has returned to the queue', {
        cause: error
      })
    }
  }

  /** If this fails until the registration ends, another worker releases the claim. */
  async #settle(release: Release | null): Promise<void> {
    const { jobs } = this.#context
    const claim = this.#claim
    await this.#context.persist(async isRetry => {
      if (release !== null) await jobs.release(claim, release)
      else if (!(await jobs.complete(claim)) && !isRetry) {
        this.#context.reportAttempt(claim, claimLostError('it returned to the queue before its handler finished'))
      }
    }, this.registration.lock.signal)
  }
}
