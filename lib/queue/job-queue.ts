// The public interface of a job queue.
//
// A queue consists of ordinary keys, transactions, locks and watches; nodes know nothing about it. `queue-keys.ts` has
// its format, `job-table.ts` its atomic steps, and `worker.ts` and `dispatcher.ts` run the jobs.
import { refuseInput } from '../base/errors.ts'
import { type Codec, encodeText, type Namespace, shownKey } from '../client/encoding.ts'
import {
  type CallOptions,
  checkList,
  knownOptions,
  parseCount,
  parseMs,
  rejectUnknownOptions,
  type WriteOptions
} from '../client/options.ts'
import { keyOfPageCursor } from '../client/read/page.ts'
import { reservedPrefix } from '../client/reserved-keys.ts'
import type { Entry } from '../client/results.ts'
import type { StandardSchema } from '../client/schema.ts'
import type { Store } from '../client/store.ts'
import { cmp } from '../client/txn/comparisons.ts'
import { op } from '../client/txn/operations.ts'
import type { TransactionAttempt } from '../client/txn/transaction-attempt.ts'
import { addingMove, leaving, operationsOf, when, withWrites } from './format/job-moves.ts'
import {
  decodeTerms,
  emptyValue,
  infoOf,
  isMalformed,
  type JobCounts,
  type JobInfo,
  type JobState,
  recordOf
} from './format/job-record.ts'
import { deadKey, idOfPosition, jobKey, lanes, pausedKey, rankOf, reservePrefix } from './format/queue-keys.ts'
import { keepReserve, reviewReserve } from './format/reserve.ts'
import {
  type AddOptions,
  addOptionNames,
  checkJobId,
  type JobPageOptions,
  parseAddOptions,
  parseWorkerOptions,
  type RemoveOptions,
  type ResultOptions,
  type WorkerOptions
} from './queue-options.ts'
import {
  countJobs,
  findPosition,
  jobStates,
  oldestWaitingMs,
  type QueueStats,
  readPauseState,
  readPositions,
  stateAt
} from './store/job-listing.ts'
import { awaitResult, type JobEnd } from './store/job-result.ts'
import { JobTable } from './store/job-table.ts'
import { StagedJobs } from './store/staged-jobs.ts'
import type { JobHandler } from './worker/job-run.ts'
import { type QueueWorker, RunningWorker } from './worker/worker.ts'
import { WorkerContext } from './worker/worker-context.ts'

/** A client, or a namespace of one, with any encoding of values. */
type QueueHome = Pick<Store<unknown>, 'sub'>

/** The type of `createQueue`: the schema or encoding gives the type of the jobs. */
export interface CreateQueue {
  <In, V>(db: QueueHome, name: string, described: StandardSchema<In, V>): JobQueue<V, In>
  <V = unknown>(db: QueueHome, name: string, described?: 'json' | Codec<V> | StandardSchema<unknown, V>): JobQueue<V>
  (db: QueueHome, name: string, described: 'utf8'): JobQueue<string>
  (db: QueueHome, name: string, described: 'bytes'): JobQueue<Uint8Array>
}

/**
 * Returns the queue with this name, without sending a request.
 * Throws a StrettoError BAD_REQUEST for an invalid name or encoding.
 *
 * @param db - A client, or a namespace of one.
 * @param name - Identifies the queue within that namespace.
 * @param described - The schema or encoding of the jobs' data, as in `db.sub`; JSON by default.
 * @example
 * const mails = createQueue<Mail>(db, 'mail')
 */
export const createQueue: CreateQueue = <V, In>(db: QueueHome, name: string, described?: unknown): JobQueue<V, In> => {
  // Strings have a method `sub` too.
  if (typeof db !== 'object' || typeof db?.sub !== 'function')
    refuseInput('`createQueue` takes a client or a namespace, and then the name')
  const values = db.sub(reservedPrefix('jobqueue', name), (described ?? 'json') as Codec<V>)
  return new JobQueue<V, In>(name, values)
}

/** A queue inside a transaction: the result of `tx.in(queue)`. */
export interface QueueTransaction<In> {
  /**
   * Adds a job when the transaction commits, and returns its id. If the id is taken, the transaction commits without
   * the job. Throws a StrettoError BAD_REQUEST or TOO_LARGE for invalid data.
   *
   * @example
   * tx.in(mails).add(mail, { delay: '10m' })
   */
  add(data: In, options?: AddOptions): string
  /**
   * Removes a job when the transaction commits, as `queue.remove` does. A later `add` may use its id. It does not see
   * the jobs that this transaction adds.
   *
   * @example
   * await tx.in(mails).remove('reminder/42')
   */
  remove(id: string, options?: RemoveOptions): Promise<boolean>
}

/** The result of `list` and `dead`. */
export interface JobPage<V> {
  readonly jobs: JobInfo<V>[]
  /** Pass it to the same call for the next jobs; null if there are no more. */
  readonly cursor: string | null
}

/** `retryAll` and `empty` change this many jobs at a time. */
const batchSize = 200
/** Workers watch only for new keys. This ticket is valid for no group, so the first one that sees it deletes it. */
const resumeNotice = lanes.ticket.from + rankOf(0, { time: 0, order: 0 })

/**
 * A job queue. Create it with `createQueue`. `V` is the type of the data that handlers get, `In` the
 * type that `add` takes.
 */
export class JobQueue<V = unknown, In = V> {
  /** The name given to `createQueue`. */
  readonly name: string
  readonly #jobs: JobTable
  /** Encodes the data of jobs. */
  readonly #values: Namespace

  /** Called by `createQueue`. */
  constructor(name: string, values: Store<V>) {
    const { namespace, raw } = values.internals
    this.name = name
    this.#values = namespace
    this.#jobs = new JobTable(raw)
  }

  /**
   * Adds a job. In the result, `added` is false if the `id` is taken.
   *
   * @param data - What the handler receives as `job.data`.
   * @example
   * await mails.add(mail, { delay: '10m' })
   * @example
   * // The id makes the call idempotent.
   * await mails.add(mail, { id: 'reminder/42', at: new Date('2030-01-01T08:00Z') })
   */
  async add(
    data: In,
    options: AddOptions & WriteOptions = {}
  ): Promise<{ readonly id: string; readonly added: boolean }> {
    rejectUnknownOptions(options, [...addOptionNames, ...knownOptions.write])
    const { timeout, signal, notAfter } = options
    const { id, move, group } = this.#addition(data, options)
    const operations = operationsOf(move, this.#jobs.stamp())
    if (group !== undefined) operations.push(keepReserve())
    const addition = when([cmp(jobKey(id)).absent()], operations)
    const { responses } = await this.#jobs.store.txn().then(addition).commit({ timeout, signal, notAfter })
    return { id, added: responses[0]!.succeeded }
  }

  /** Called by `tx.in`. */
  joinTransaction(attempt: TransactionAttempt): QueueTransaction<In> {
    const staged = new StagedJobs(this.#jobs, attempt)
    return {
      add: (data, options = {}) => {
        rejectUnknownOptions(options, addOptionNames)
        const { id, move, group } = this.#addition(data, options)
        staged.add(id, move)
        if (group !== undefined) attempt.include(this.#jobs.namespace, reservePrefix, keepReserve())
        return id
      },
      remove: async (id, options = {}) => {
        checkJobId(id)
        rejectUnknownOptions(options, ['force'])
        return await staged.remove(id, options.force === true)
      }
    }
  }

  /**
   * Starts a worker in this process. Throws a StrettoError BAD_REQUEST for invalid options.
   *
   * @param handler - Runs one job. The job is completed when the handler returns, and retried if it throws.
   * @example
   * const worker = mails.work(job => send(job.data), { concurrency: 8 })
   */
  work(handler: JobHandler<V>, options: WorkerOptions<V> = {}): QueueWorker {
    const jobs = this.#jobs
    jobs.session.refuseIfClosed()
    const settings = parseWorkerOptions(options as WorkerOptions, this.name, below => jobs.env.random(below))
    return new RunningWorker(new WorkerContext(jobs, settings, this.#decode), handler as JobHandler<unknown>)
  }

  /**
   * Reads a job; null if it is completed or was never added.
   *
   * @example
   * console.log((await mails.get(jobId))?.state)
   */
  async get(id: string, options: CallOptions = {}): Promise<JobInfo<V> | null> {
    checkJobId(id)
    rejectUnknownOptions(options, knownOptions.call)
    return await this.#jobs.store.transact(async tx => {
      const record = recordOf(await tx.get(jobKey(id)))
      if (record === null) return null
      const position = await (isMalformed(record) ? findPosition(this.#jobs, id, true) : tx.get(record.position))
      return infoOf(id, record, position === null ? 'active' : stateAt(position.key, this.#jobs.now()), this.#decode)
    }, options)
  }

  /**
   * Waits until a job that was added with `keepResult` is completed or dead. Null if there is neither such a job nor a
   * result: the job was removed, or has kept no result, or the result has expired. Rejects with TIMED_OUT after `wait`.
   *
   * @example
   * const result = await mails.result(jobId, { wait: '30s' })
   */
  async result(id: string, options: ResultOptions = {}): Promise<JobEnd | null> {
    checkJobId(id)
    rejectUnknownOptions(options, ['wait', 'signal'])
    const { wait, signal } = options
    return await awaitResult(this.#jobs, id, wait === undefined ? Infinity : parseMs(wait, 'wait'), signal)
  }

  /**
   * Counts the jobs in each state, at one revision.
   *
   * @example
   * const { waiting, dead } = await mails.counts()
   */
  async counts(options: CallOptions = {}): Promise<JobCounts> {
    rejectUnknownOptions(options, knownOptions.call)
    return await countJobs(this.#jobs, (await readPauseState(this.#jobs, options)).snapshot)
  }

  /**
   * Reads the counts, the age of the oldest waiting job, and whether the queue is paused, at one revision.
   *
   * @example
   * const { waiting, oldestWaitingMs, paused } = await mails.stats()
   */
  async stats(options: CallOptions = {}): Promise<QueueStats> {
    rejectUnknownOptions(options, knownOptions.call)
    const { snapshot, paused } = await readPauseState(this.#jobs, options)
    const [counts, ms] = await Promise.all([countJobs(this.#jobs, snapshot), oldestWaitingMs(this.#jobs, snapshot)])
    return { ...counts, oldestWaitingMs: ms, paused }
  }

  /**
   * Reads a page of the jobs in a state. Dead jobs are in the order of their ids. Other jobs without a priority or a
   * group are roughly in the order in which they start.
   *
   * @example
   * const { jobs, cursor } = await mails.list('delayed', { limit: 20 })
   */
  async list(state: JobState, options: JobPageOptions = {}): Promise<JobPage<V>> {
    checkState(state, jobStates)
    rejectUnknownOptions(options, [...knownOptions.call, 'limit', 'cursor'])
    const { limit = 100, cursor, ...terms } = options
    parseCount(limit, 'limit', 1)
    const after = keyOfCursor(cursor ?? '', state)
    const { snapshot } = await readPauseState(this.#jobs, terms)
    // One more position shows whether another page follows.
    const positions = await readPositions(this.#jobs, state, after, limit + 1, snapshot)
    const hasMore = positions.splice(limit).length > 0
    const jobs = positions.map(async ({ key }) => {
      const id = idOfPosition(key)
      const record = recordOf(await this.#jobs.store.get(jobKey(id), snapshot))
      return record === null ? [] : infoOf(id, record, state, this.#decode)
    })
    return {
      jobs: (await Promise.all(jobs)).flat(),
      cursor: hasMore ? encodeURIComponent(positions.at(-1)!.key) : null
    }
  }

  /**
   * Reads a page of the dead jobs, as `list('dead')` does.
   *
   * @example
   * const { jobs, cursor } = await mails.dead()
   */
  dead(options: JobPageOptions = {}): Promise<JobPage<V>> {
    return this.list('dead', options)
  }

  /**
   * Makes a dead job due again, with all its attempts. False if no dead job has this id.
   *
   * @example
   * await mails.retry(jobId)
   */
  async retry(id: string, options: CallOptions = {}): Promise<boolean> {
    checkJobId(id)
    rejectUnknownOptions(options, knownOptions.call)
    return await StagedJobs.transact(this.#jobs, staged => staged.retry(id), options)
  }

  /**
   * Retries the jobs that are dead at the time of the call, in the order in which they died, and returns their number.
   * It takes several transactions, to each of which `timeout` applies.
   *
   * @example
   * const retried = await mails.retryAll()
   */
  async retryAll(options: CallOptions = {}): Promise<number> {
    rejectUnknownOptions(options, knownOptions.call)
    const dead: { readonly id: string; readonly modRevision: number }[] = []
    for await (const positions of this.#presentPositions(['dead'], options))
      dead.push(...positions.map(({ key, modRevision }) => ({ id: idOfPosition(key), modRevision })))
    dead.sort((a, b) => a.modRevision - b.modRevision)
    let count = 0
    for (let at = 0; at < dead.length; at += batchSize) {
      const batch = dead.slice(at, at + batchSize)
      const retries = batch.map(({ id }) => StagedJobs.transact(this.#jobs, staged => staged.retry(id), options))
      count += (await Promise.all(retries)).filter(Boolean).length
    }
    return count
  }

  /**
   * Makes a delayed job due now, also one that waits for its retry. False if no delayed job has this id.
   *
   * @example
   * await mails.runNow(jobId)
   */
  async runNow(id: string, options: CallOptions = {}): Promise<boolean> {
    checkJobId(id)
    rejectUnknownOptions(options, knownOptions.call)
    return await StagedJobs.transact(this.#jobs, staged => staged.runNow(id), options)
  }

  /**
   * Deletes a job and frees its id. False if the job is completed or unknown, or active without `force`.
   *
   * @example
   * await mails.remove(jobId)
   */
  async remove(id: string, options: RemoveOptions & CallOptions = {}): Promise<boolean> {
    checkJobId(id)
    rejectUnknownOptions(options, [...knownOptions.call, 'force'])
    const { force, ...terms } = options
    return await StagedJobs.transact(this.#jobs, staged => staged.remove(id, force === true), terms)
  }

  /**
   * Removes the jobs that are in these states at the time of the call and have not moved since, and returns their
   * number. It takes several transactions, to each of which `timeout` applies.
   *
   * @param states - By default `waiting` and `delayed`.
   * @example
   * const removed = await mails.empty(['dead'])
   */
  async empty(
    states: readonly Exclude<JobState, 'active'>[] = ['waiting', 'delayed'],
    options: CallOptions = {}
  ): Promise<number> {
    checkList(states, 'states')
    for (const state of states) checkState(state, ['waiting', 'delayed', 'dead'])
    rejectUnknownOptions(options, knownOptions.call)
    // Delayed jobs become waiting ones as time passes, so they go first.
    const ordered = (['delayed', 'waiting', 'dead'] as const).filter(state => states.includes(state))
    let count = 0
    for await (const positions of this.#presentPositions(ordered, options)) {
      const steps = positions.map(({ key, value, modRevision }) => {
        const move = withWrites(leaving(key, decodeTerms(value)), [{ key: jobKey(idOfPosition(key)), value: null }])
        return when([cmp(key).modRevision.eq(modRevision)], operationsOf(move, this.#jobs.stamp()))
      })
      // A transaction may delete only a few large records, and commits of one tick share a log entry anyway.
      const answers = await Promise.all(steps.map(step => this.#jobs.commit([step], options)))
      count += answers.filter(([answer]) => answer!.succeeded).length
    }
    await this.#jobs.commit([reviewReserve()], options)
    return count
  }

  /**
   * Lets no worker start a job until `resume`. Active jobs go on, and jobs can still be added.
   *
   * @example
   * await mails.pause()
   */
  async pause(options: CallOptions = {}): Promise<void> {
    rejectUnknownOptions(options, knownOptions.call)
    // The value keeps the room that `resume` needs within a quota.
    await this.#jobs.store.put(pausedKey, encodeText(resumeNotice), options)
  }

  /**
   * Ends a `pause`.
   *
   * @example
   * await mails.resume()
   */
  async resume(options: CallOptions = {}): Promise<void> {
    rejectUnknownOptions(options, knownOptions.call)
    const writes = [op.delete(pausedKey), op.put(resumeNotice, emptyValue)]
    await this.#jobs.commit([when([cmp(pausedKey).exists()], writes)], options)
  }

  #addition(data: In, options: AddOptions) {
    const stamp = this.#jobs.stamp()
    const { id = this.#jobs.newId(), time, header } = parseAddOptions(options, stamp.time)
    const move = addingMove(id, { ...header, data: this.#values.value(data) }, stamp, time, options.id === undefined)
    return { id, move, group: header.group }
  }

  /** Yields the positions that are older than the call, in batches. */
  async *#presentPositions(states: readonly JobState[], options: CallOptions): AsyncGenerator<Entry<Uint8Array>[]> {
    const { revision } = await readPauseState(this.#jobs, options)
    for (const state of states) {
      for (let after: string | undefined = ''; after !== undefined; ) {
        const positions: Entry<Uint8Array>[] = await readPositions(this.#jobs, state, after, batchSize, options)
        yield positions.filter(({ modRevision }) => modRevision <= revision)
        after = positions[batchSize - 1]?.key
      }
    }
  }

  readonly #decode = (data: Uint8Array): V => this.#values.codec.decode(data) as V
}

function checkState(state: JobState, allowed: readonly JobState[]): void {
  if (!allowed.includes(state)) refuseInput(`the state must be one of ${allowed.join(', ')}`)
}

/**
 * A cursor is the key of the last position of a page, encoded for a URL. For dead jobs, 0.2.1 returned the id in
 * base64url instead. The two forms cannot be confused, because only the first one contains a percent sign.
 */
function keyOfCursor(cursor: string, state: JobState): string {
  try {
    const key = decodeURIComponent(cursor)
    if (/^(?:$|due[+/]|(?:line|active|running|dead)\/)/.test(key)) return key
  } catch {}
  const bytes = state === 'dead' ? keyOfPageCursor(cursor) : null
  const id = bytes === null ? null : shownKey(bytes)
  if (typeof id === 'string') return deadKey(id)
  refuseInput('cursor must be that of a page of jobs')
}
