// What the parts of a worker share: its queue, its settings, and how it deals with errors of the cluster.
import { StrettoError } from '../../base/errors.ts'
import { stringOfThrown } from '../../base/message-text.ts'
import type { Claim, JobTable, Release } from './job-table.ts'
import type { WorkerSettings } from './queue-options.ts'
import { Wakeup } from './wakeup.ts'

/** The client retries automatically until a timeout, so this pause matters only for refusals, such as a full disk. */
const pauseMs = 1000

/** The queue and the settings of one worker, and its retry loop. */
export class WorkerContext {
  readonly jobs: JobTable
  readonly settings: WorkerSettings

  constructor(jobs: JobTable, settings: WorkerSettings) {
    this.jobs = jobs
    this.settings = settings
  }

  /**
   * Calls `step` until it succeeds, and reports its errors. Gives up with undefined after an error if `signal` is
   * aborted or the client is closed.
   */
  async persist<T>(step: (isRetry: boolean) => Promise<T>, signal: AbortSignal): Promise<T | undefined> {
    for (let isRetry = false; ; isRetry = true) {
      try {
        return await step(isRetry)
      } catch (error) {
        if (signal.aborted || this.jobs.session.isClosing) return undefined
        this.settings.report(error, null)
        await new Wakeup(this.jobs.env).wait(signal, pauseMs)
        if (signal.aborted) return undefined
      }
    }
  }

  reportAttempt({ id, record }: Claim, error: unknown): void {
    this.settings.report(error, { id, attempt: record.failures + 1 })
  }

  /** Decides what becomes of a job whose attempt has failed. */
  releaseAfter(claim: Claim, error: unknown): Release {
    try {
      return { error: stringOfThrown(error), delayMs: this.settings.retryDelayMs(claim.record.failures + 1, error) }
    } catch (fault) {
      // A dead job is kept, and can be retried once the function is corrected.
      this.reportAttempt(claim, fault)
      return { error: `${stringOfThrown(error)}; then backoff failed: ${stringOfThrown(fault)}`, delayMs: null }
    }
  }
}

export function claimLostError(why: string): StrettoError {
  return new StrettoError('LOCK_LOST', `the claim on the job is lost: ${why}`)
}
