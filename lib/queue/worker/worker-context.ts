// What the parts of a worker share: its queue, its settings, and how it deals with errors of the cluster.
import { StrettoError } from '../../base/errors/errors.ts'
import type { Waiting } from '../format/queue-keys.ts'
import type { WorkerSettings } from '../queue-options.ts'
import type { JobClaim, JobTable } from '../store/job-table.ts'
import { LeftJobs } from './left-jobs.ts'
import { Wakeup } from './wakeup.ts'

/**
 * The pause before a worker repeats a failed request. It matters mainly for immediate refusals, such as that of a full
 * disk, because the client has already retried other failures until their timeout.
 */
export const pauseMs = 1000

/** The queue and the settings of one worker, and its retry loop. */
export class WorkerContext {
  readonly jobs: JobTable
  readonly settings: WorkerSettings
  /** Throws for data that the queue of this worker does not accept. */
  readonly decode: (data: Uint8Array) => unknown
  readonly left = new LeftJobs()

  constructor(jobs: JobTable, settings: WorkerSettings, decode: (data: Uint8Array) => unknown) {
    this.jobs = jobs
    this.settings = settings
    this.decode = decode
  }

  /**
   * Calls `step` until it succeeds, and reports its errors. Gives up with undefined after an error if `signal` is
   * aborted or the client is closed.
   * @param pauseAfter - Returns how many milliseconds to wait after an error.
   */
  async persist<T>(
    step: (isRetry: boolean) => Promise<T>,
    signal: AbortSignal,
    pauseAfter?: (error: unknown) => number
  ): Promise<T | undefined> {
    for (let isRetry = false; ; isRetry = true) {
      try {
        return await step(isRetry)
      } catch (error) {
        if (signal.aborted || this.jobs.session.isClosing) return undefined
        this.settings.report(error, null)
        await new Wakeup(this.jobs.env).wait(signal, pauseAfter?.(error) ?? pauseMs)
        if (signal.aborted) return undefined
      }
    }
  }

  /** Calls `step` again whenever it ends or fails, until `signal` is aborted or the client is closed. */
  async repeat(step: () => Promise<void>, signal: AbortSignal): Promise<void> {
    while (!signal.aborted && !this.jobs.session.isClosing) await this.persist(step, signal)
  }

  /**
   * Ignores entries for a while after a write for them was refused. Completing other jobs may free the space they need.
   */
  skip(entries: readonly Waiting[], error: unknown): void {
    this.settings.report(error, null)
    for (const entry of entries) this.left.leave(entry, this.jobs.now() + pauseMs)
  }

  reportAttempt({ id, record }: JobClaim, error: unknown): void {
    this.settings.report(error, { id, attempt: record.failures + 1 })
  }
}

export function claimLostError(why: string): StrettoError {
  return new StrettoError('LOCK_LOST', `the claim on the job is lost: ${why}`)
}
