// The options of queues and workers, and their validation.
import { refuseInput } from '../../base/errors.ts'
import { quote } from '../../base/message-text.ts'
import { callGuarded, catchRejection, printFailureOf } from '../../base/process/guard.ts'
import {
  type CallOptions,
  checkFunction,
  type Duration,
  parseCount,
  parseMs,
  rejectUnknownOptions
} from '../options.ts'
import { ttlOf } from '../request-options.ts'
import { idLengthMax, timeMax } from './job-record.ts'

/** Options of `add`. */
export interface AddOptions {
  /** Makes adding idempotent: while a job with this id exists or is remembered, `add` changes nothing. */
  readonly id?: string | undefined
  /** The job is due after this time. It cannot be combined with `at`. */
  readonly delay?: Duration | undefined
  /** The job is due at this time: a date, or Unix milliseconds. */
  readonly at?: { getTime(): number } | number | undefined
  /**
   * How long `id` stays taken after the job is completed; 0 frees it immediately.
   * @defaultValue a day
   */
  readonly remember?: Duration | undefined
}

/** Options of `dead`. */
export interface DeadJobsOptions extends CallOptions {
  /**
   * The maximum number of jobs.
   * @defaultValue 100
   */
  readonly limit?: number | undefined
  /** Continues after the page that returned this cursor. */
  readonly cursor?: string | null | undefined
}

/** Options of `work`. */
export interface WorkerOptions {
  /**
   * How many jobs this worker runs concurrently; at most 1,000.
   * @defaultValue 1
   */
  readonly concurrency?: number | undefined
  /**
   * A job is dead after this many failed attempts.
   * @defaultValue 10
   */
  readonly attempts?: number | undefined
  /**
   * The delay after the first failure. It doubles with each failure up to an hour, and up to a quarter is added at
   * random. A function instead returns the exact delay, or null to make the job dead immediately.
   * @defaultValue 1 s
   */
  readonly backoff?: Duration | ((failures: number, error: unknown) => Duration | null) | undefined
  /**
   * An attempt that takes longer fails, and its signal aborts.
   * @defaultValue no limit
   */
  readonly timeout?: Duration | undefined
  /**
   * The jobs of this worker return to the queue when it has been dead or paused for this long.
   * @defaultValue 30 s
   */
  readonly ttl?: Duration | undefined
  /**
   * Gets the error of each failed attempt with its job, and errors of the worker with null.
   * @defaultValue `console.error`
   */
  readonly onError?:
    | ((error: unknown, job: { readonly id: string; readonly attempt: number } | null) => void)
    | undefined
}

/** Options of `stop`. */
export interface WorkerStopOptions {
  /**
   * How long running jobs may take to finish. After that, their signals abort and they return to the queue.
   * @defaultValue 30 s
   */
  readonly timeout?: Duration | undefined
}

export interface AddSettings {
  readonly id: string | undefined
  /** Unix milliseconds; null for immediately. */
  readonly time: number | null
  readonly rememberMs: number
}

export interface WorkerSettings {
  readonly concurrency: number
  readonly ttlMs: number
  readonly timeoutMs: number | null
  /** The delay before the next attempt; null if there is none. Throws if the function of the user does. */
  readonly retryDelayMs: (failures: number, error: unknown) => number | null
  /** Never throws. */
  readonly report: NonNullable<WorkerOptions['onError']>
}

export const addOptionNames = ['id', 'delay', 'at', 'remember']
const concurrencyMax = 1000
const backoffMsMax = 3_600_000

/** @throws StrettoError BAD_REQUEST */
export function checkJobId(id: string): void {
  if (typeof id === 'string' && id !== '' && id.length <= idLengthMax) return
  refuseInput(`the id of a job must be a string of 1 to ${idLengthMax} characters`)
}

/** A duration that may be 0. @throws StrettoError BAD_REQUEST */
export function parseDelay(delay: Duration, name: string): number {
  return delay === 0 ? 0 : Math.ceil(parseMs(delay, name, timeMax))
}

/**
 * @param now - Unix milliseconds.
 * @throws StrettoError BAD_REQUEST
 */
export function parseAddOptions({ id, delay, at, remember }: AddOptions, now: number): AddSettings {
  if (id !== undefined) checkJobId(id)
  else if (remember !== undefined) refuseInput('`remember` requires `id`')
  if (delay !== undefined && at !== undefined) refuseInput('`delay` and `at` cannot be combined')
  const rememberMs = id === undefined || remember === 0 ? 0 : ttlOf(remember ?? '1d')
  const time = at === undefined ? now + parseDelay(delay ?? 0, 'delay') : typeof at === 'number' ? at : at?.getTime?.()
  if (!(time >= 0 && time <= timeMax)) refuseInput('a job must be due at a valid time between the years 1970 and 10000')
  return { id, time: time > now ? Math.ceil(time) : null, rememberMs }
}

/** @throws StrettoError BAD_REQUEST */
export function parseWorkerOptions(
  options: WorkerOptions,
  queue: string,
  random: (below: number) => number
): WorkerSettings {
  rejectUnknownOptions(options, ['concurrency', 'attempts', 'backoff', 'timeout', 'ttl', 'onError'])
  const name = `queue ${quote(queue)}`
  const print: WorkerSettings['report'] = (error, job) => {
    console.error('%s', `${name}${job === null ? '' : `, job ${quote(job.id)}, attempt ${job.attempt}`}:`, error)
  }
  const { concurrency = 1, attempts = 10, backoff = 1000, timeout, ttl = 30_000, onError = print } = options
  if (parseCount(concurrency, 'concurrency', 1) > concurrencyMax)
    refuseInput(`concurrency must be at most ${concurrencyMax}`)
  parseCount(attempts, 'attempts', 1)
  checkFunction(onError, 'onError')
  const delayOf = typeof backoff === 'function' ? backoff : doubling(parseDelay(backoff, 'backoff'), random)
  return {
    concurrency,
    ttlMs: ttlOf(ttl),
    timeoutMs: timeout === undefined ? null : parseMs(timeout, 'timeout'),
    retryDelayMs(failures, error) {
      const delay = failures < attempts ? delayOf(failures, error) : null
      catchRejection(delay, printFailureOf(`\`backoff\` of the ${name}`))
      return delay === null ? null : parseDelay(delay, 'the result of backoff')
    },
    report(error, job) {
      const printBoth = (failure: unknown): void => {
        const printFailure = printFailureOf(`\`onError\` of the ${name}`)
        printFailure(failure)
        // `onError` may have failed before it has recorded the error.
        if (failure !== error) callGuarded(() => print(error, job), printFailure)
      }
      callGuarded(() => onError(error, job), printBoth)
    }
  }
}

/** The random part separates jobs that failed together, for example because one of them crashed their process. */
function doubling(firstMs: number, random: (below: number) => number): (failures: number) => number {
  return failures => {
    const ms = Math.min(firstMs * 2 ** Math.min(failures - 1, 32), Math.max(firstMs, backoffMsMax))
    return ms * (1 + random(250) / 1000)
  }
}
