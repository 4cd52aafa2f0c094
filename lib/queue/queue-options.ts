// The options of queues and workers, and their validation.
import { millisecondsOf } from '../base/duration.ts'
import { refuseInput } from '../base/errors.ts'
import { quote } from '../base/message-text.ts'
import { callGuarded, catchRejection, printFailureOf } from '../base/process/guard.ts'
import {
  type CallOptions,
  checkFunction,
  type Duration,
  parseCount,
  parseMs,
  rejectUnknownOptions
} from '../client/options.ts'
import { ttlOf } from '../client/request-options.ts'
import type { Transaction } from '../client/txn/optimistic-txn.ts'
import { ttlMsMin } from '../protocol/kv/commands.ts'
import { idLengthMax, type JobHeader, type JobInfo } from './format/job-record.ts'
import { timeMax } from './format/queue-keys.ts'

/** The transaction in which a job is completed or dies. `tx.in` gives it a namespace or a queue. */
export type JobTransaction = Pick<Transaction<never>, 'in'>

/** The group of a job, and the limits under which the job starts. They hold across all workers. */
export interface JobGroup {
  /** Identifies the group within its queue, for example a customer. */
  readonly name: string
  /**
   * The job starts only while fewer jobs of the group are active; at most 1,000. With 1 the group is ordered: it also
   * waits for the retries of a job.
   * @defaultValue no limit
   */
  readonly concurrency?: number | undefined
  /**
   * The job starts only if fewer than `max` attempts of the group have started in the last `per`.
   * @defaultValue no limit
   */
  readonly rate?: { readonly max: number; readonly per: Duration } | undefined
}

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
  /**
   * From 0 to 100. Among due jobs, those with a higher priority start first.
   * @defaultValue 0
   */
  readonly priority?: number | undefined
  /** The name of a group, or the name with limits. Groups take turns, and each has its own order. */
  readonly group?: string | JobGroup | undefined
  /** Stores what the handler returns as JSON for this long, so that `result` can return it. */
  readonly keepResult?: Duration | undefined
  /** Repeats the job at this interval from its first due time, until it is removed. It requires `id`. */
  readonly every?: Duration | undefined
}

/** Options of `remove`. */
export interface RemoveOptions {
  /** Also removes an active job. Its signal aborts, and it can no longer be completed. */
  readonly force?: boolean | undefined
}

/** Options of `result`. */
export interface ResultOptions {
  /**
   * How long to wait for the end of the job.
   * @defaultValue no limit
   */
  readonly wait?: Duration | undefined
  /** Ends the wait. */
  readonly signal?: AbortSignal | undefined
}

/** Options of `list` and `dead`. */
export interface JobPageOptions extends CallOptions {
  /**
   * The maximum number of jobs.
   * @defaultValue 100
   */
  readonly limit?: number | undefined
  /** Continues after the page that returned this cursor. */
  readonly cursor?: string | null | undefined
}

/** Options of `work`. `V` is the type of the data of the jobs. */
export interface WorkerOptions<V = unknown> {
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
   * A job is dead when this many of its attempts in a row have lost their worker. After the first loss it runs alone.
   * @defaultValue 2
   */
  readonly losses?: number | undefined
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
  /**
   * Runs in the transaction in which a job dies, for whatever reason, so its writes are applied exactly once. It may
   * run several times, as in `transact`. If it fails, the job dies without its writes.
   */
  readonly onDead?: ((tx: JobTransaction, job: JobInfo<V>) => unknown) | undefined
}

/** Options of `stop`. */
export interface WorkerStopOptions {
  /**
   * How long running jobs may take to finish. After that, their signals abort and they return to the queue.
   * @defaultValue 30 s
   */
  readonly timeout?: Duration | undefined
  /**
   * Within `timeout`, also waits for the jobs that other workers are running. Use it in an instance that is a node, so
   * that the cluster keeps its majority for them when all instances stop together.
   */
  readonly awaitOthers?: boolean | undefined
}

export interface AddSettings {
  readonly id: string | undefined
  /** Unix milliseconds; null for immediately. */
  readonly time: number | null
  readonly header: JobHeader
}

export interface WorkerSettings {
  readonly concurrency: number
  readonly ttlMs: number
  readonly timeoutMs: number | null
  /**
   * The delay before the next attempt; null if there is none. `losses` is 0 unless this attempt has lost its worker.
   * Throws if the function of the user does.
   */
  readonly retryDelayMs: (failures: number, losses: number, error: unknown) => number | null
  readonly onDead: WorkerOptions['onDead']
  /** Never throws. */
  readonly report: NonNullable<WorkerOptions['onError']>
}

export const addOptionNames = ['id', 'delay', 'at', 'remember', 'priority', 'group', 'keepResult', 'every']
export const concurrencyMax = 1000
const priorityMax = 100
const groupLengthMax = 128
/** The id of a dead run has an `@` and a revision more. */
const repeatingIdLengthMax = idLengthMax - 17
/** As seconds since 1970, these numbers are the years 2001 to 5138. As milliseconds they end in 1973. */
const secondsRange = { from: 1e9, to: 1e11 }
const backoffMsMax = 3_600_000

/** @throws StrettoError BAD_REQUEST */
export function checkJobId(id: string): void {
  if (typeof id === 'string' && id !== '' && id.length <= idLengthMax) return
  refuseInput(`the id of a job must be a string of 1 to ${idLengthMax} characters`)
}

/** A computed delay may have just passed, which means now. @throws StrettoError BAD_REQUEST */
export function parseDelay(delay: Duration, name: string): number {
  const ms = typeof delay === 'string' ? millisecondsOf(delay) : delay
  if (typeof ms === 'number' && !Number.isNaN(ms)) return Math.ceil(Math.min(Math.max(ms, 0), timeMax))
  refuseInput(`${name} must be a number of milliseconds, or a string such as '10s'`)
}

/**
 * @param now - Unix milliseconds.
 * @throws StrettoError BAD_REQUEST
 */
export function parseAddOptions(options: AddOptions, now: number): AddSettings {
  const { id, delay, at, remember, priority = 0, group, keepResult, every } = options
  if (id !== undefined) checkJobId(id)
  else if (remember !== undefined) refuseInput('`remember` requires `id`')
  if (delay !== undefined && at !== undefined) refuseInput('`delay` and `at` cannot be combined')
  if (parseCount(priority, 'priority', 0) > priorityMax) refuseInput(`priority must be at most ${priorityMax}`)
  const time = Math.ceil(at === undefined ? now + parseDelay(delay ?? 0, 'delay') : parseTime(at, now))
  if (!(time >= 0 && time <= timeMax)) refuseInput('a job must be due at a valid time between the years 1970 and 10000')
  const isForgotten = id === undefined || parseDelay(remember ?? 1, 'remember') === 0
  const header = {
    position: '',
    time,
    failures: 0,
    error: null,
    rememberMs: isForgotten ? 0 : parseRetention(remember ?? '1d', 'remember'),
    priority: priority === 0 ? undefined : priority,
    resultMs: keepResult === undefined ? undefined : parseRetention(keepResult, 'keepResult'),
    ...(every !== undefined && { everyMs: parseEvery(every, options), plannedAt: time, group: '' }),
    ...(group !== undefined && parseGroup(typeof group === 'object' && group !== null ? group : { name: group }))
  }
  return { id, time: time > now ? time : null, header }
}

function parseTime(at: NonNullable<AddOptions['at']>, now: number): number {
  if (typeof at !== 'number') {
    if (typeof at?.getTime === 'function') return at.getTime()
    refuseInput('`at` must be a date object or Unix milliseconds; parse a string first')
  }
  if (at < now && at >= secondsRange.from && at < secondsRange.to)
    refuseInput(`\`at\` takes milliseconds since 1970, and ${at} looks like seconds; multiply it by 1000`)
  return at
}

function parseRetention(duration: Duration, name: string): number {
  if (parseDelay(duration, name) >= ttlMsMin) return ttlOf(duration)
  refuseInput(`${name} must be at least ${ttlMsMin} ms, or a string such as '10s' or '30d'`)
}

function parseEvery(every: Duration, { id, keepResult, remember }: AddOptions): number {
  if (id === undefined || id.length > repeatingIdLengthMax)
    refuseInput(`\`every\` requires an \`id\` of at most ${repeatingIdLengthMax} characters`)
  if (keepResult !== undefined || remember !== undefined)
    refuseInput('a job with `every` does not end, so it takes neither `keepResult` nor `remember`')
  return Math.ceil(parseMs(every, 'every', timeMax))
}

function parseGroup(group: JobGroup): Partial<JobHeader> {
  const { name, concurrency, rate } = group
  if (typeof name !== 'string' || name === '' || name.length > groupLengthMax || name.includes('\0'))
    refuseInput(`the name of a group must be a string of 1 to ${groupLengthMax} characters, without the character 0`)
  rejectUnknownOptions(group, ['name', 'concurrency', 'rate'])
  if (concurrency !== undefined) checkConcurrency(concurrency, 'the concurrency of a group')
  if (rate === undefined) return { group: name, concurrency }
  if (typeof rate !== 'object' || rate === null) refuseInput("rate must be an object such as { max: 10, per: '1s' }")
  rejectUnknownOptions(rate, ['max', 'per'])
  const rateMax = parseCount(rate.max, 'rate.max', 1)
  return { group: name, concurrency, rateMax, ratePerMs: Math.ceil(parseMs(rate.per, 'rate.per', timeMax)) }
}

function checkConcurrency(concurrency: number, name: string): void {
  if (parseCount(concurrency, name, 1) > concurrencyMax) refuseInput(`${name} must be at most ${concurrencyMax}`)
}

/** @throws StrettoError BAD_REQUEST */
export function parseWorkerOptions(
  options: WorkerOptions,
  queue: string,
  random: (below: number) => number
): WorkerSettings {
  rejectUnknownOptions(options, ['concurrency', 'attempts', 'losses', 'backoff', 'timeout', 'ttl', 'onError', 'onDead'])
  const name = `queue ${quote(queue)}`
  const print: WorkerSettings['report'] = (error, job) => {
    console.error('%s', `${name}${job === null ? '' : `, job ${quote(job.id)}, attempt ${job.attempt}`}:`, error)
  }
  const { concurrency = 1, attempts = 10, backoff = 1000, timeout, ttl = 30_000, onError = print } = options
  const { losses: lossesMax = 2, onDead } = options
  checkConcurrency(concurrency, 'concurrency')
  parseCount(attempts, 'attempts', 1)
  parseCount(lossesMax, 'losses', 1)
  if (onDead !== undefined) checkFunction(onDead, 'onDead')
  checkFunction(onError, 'onError')
  const delayOf = typeof backoff === 'function' ? backoff : doubling(parseDelay(backoff, 'backoff'), random)
  return {
    concurrency,
    ttlMs: ttlOf(ttl),
    timeoutMs: timeout === undefined ? null : parseMs(timeout, 'timeout'),
    onDead,
    retryDelayMs(failures, losses, error) {
      // One loss may be the fault of another job, so it does not end the last attempt. The second bound holds where
      // losses are not recorded: under a full quota, and by workers of 0.2.1.
      const mayRetry = losses === 0 ? failures < attempts : losses < lossesMax && failures < attempts + lossesMax
      const delay = mayRetry ? delayOf(failures, error) : null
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
