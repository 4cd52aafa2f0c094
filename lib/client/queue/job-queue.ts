// The public interface of a job queue.
//
// A queue consists of ordinary keys, transactions, locks and watches; nodes know nothing about it. `job-record.ts` has
// its format, `job-table.ts` its atomic steps, and `worker.ts` and `dispatcher.ts` run the jobs.
import { refuseInput } from '../../base/errors.ts'
import type { Codec, Namespace } from '../encoding.ts'
import { type CallOptions, knownOptions, rejectUnknownOptions, type WriteOptions } from '../options.ts'
import { reservedPrefix } from '../reserved-keys.ts'
import type { StandardSchema } from '../schema.ts'
import type { Store } from '../store.ts'
import type { TransactionAttempt } from '../txn/transaction-attempt.ts'
import {
  dueFrom,
  isDue,
  type JobCounts,
  type JobInfo,
  type JobRecord,
  type JobState,
  jobKey,
  parseDueKey
} from './job-record.ts'
import type { JobHandler } from './job-run.ts'
import { type Claim, JobTable, recordOf } from './job-table.ts'
import {
  type AddOptions,
  addOptionNames,
  checkJobId,
  type DeadJobsOptions,
  parseAddOptions,
  parseWorkerOptions,
  type WorkerOptions
} from './queue-options.ts'
import { type QueueWorker, RunningWorker } from './worker.ts'
import { WorkerContext } from './worker-context.ts'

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
  if (typeof db?.sub !== 'function') refuseInput('`createQueue` takes a client or a namespace, and then the name')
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
}

/** The result of `dead`. */
export interface DeadJobs<V> {
  readonly jobs: JobInfo<V>[]
  /** Pass it to `dead` for the next jobs; null if there are no more. */
  readonly cursor: string | null
}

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
    const { id, addition } = this.#addition(data, options)
    const { responses } = await this.#jobs.store.txn().then(addition).commit({ timeout, signal, notAfter })
    return { id, added: responses[0]!.succeeded }
  }

  /** Called by `tx.in`. */
  joinTransaction(attempt: TransactionAttempt): QueueTransaction<In> {
    attempt.checkClient(this.#jobs.session)
    return {
      add: (data, options = {}) => {
        rejectUnknownOptions(options, addOptionNames)
        const { id, addition } = this.#addition(data, options)
        attempt.include(this.#jobs.namespace, jobKey(id), addition)
        return id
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
  work(handler: JobHandler<V>, options: WorkerOptions = {}): QueueWorker {
    const jobs = this.#jobs
    jobs.session.refuseIfClosed()
    const settings = parseWorkerOptions(options, this.name, below => jobs.env.random(below))
    const decode = ({ record }: Claim): V => this.#values.codec.decode(record.data) as V
    return new RunningWorker(new WorkerContext(jobs, settings), handler, decode)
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
      const isActive = (await tx.get(record.position)) === null
      return this.#info(id, record, isActive ? 'active' : this.#stateAt(record.position))
    }, options)
  }

  /**
   * Counts the jobs in each state, at one revision.
   *
   * @example
   * const { waiting, dead } = await mails.counts()
   */
  async counts(options: CallOptions = {}): Promise<JobCounts> {
    rejectUnknownOptions(options, knownOptions.call)
    const { store } = this.#jobs
    const { revision } = await store.read('due/', options)
    // A store that was never written has the revision 0, which no read can name.
    const terms = revision === 0 ? options : { ...options, atRevision: revision }
    const later = dueFrom(this.#jobs.now() + 1)
    const [waiting, delayed, active, dead] = await Promise.all([
      store.count({ from: 'due/', to: later, ...terms }),
      store.count({ from: later, to: 'due0', ...terms }),
      store.count({ prefix: 'active/', ...terms }),
      store.count({ prefix: 'dead/', ...terms })
    ])
    return { waiting, delayed, active, dead }
  }

  /**
   * Reads a page of the dead jobs, in the order of their ids.
   *
   * @example
   * const { jobs, cursor } = await mails.dead()
   */
  async dead(options: DeadJobsOptions = {}): Promise<DeadJobs<V>> {
    rejectUnknownOptions(options, [...knownOptions.call, 'limit', 'cursor'])
    const { limit = 100, cursor, ...terms } = options
    const { store } = this.#jobs
    const page = await store.namespace('dead/').page({ limit, cursor, keysOnly: true, ...terms })
    const jobs = page.entries.map(async ({ key: id }) => {
      const record = recordOf(await store.get(jobKey(id), { ...terms, atRevision: page.revision }))
      return record === null ? [] : this.#info(id, record, 'dead')
    })
    return { jobs: (await Promise.all(jobs)).flat(), cursor: page.cursor }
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
    return await this.#jobs.retry(id, options)
  }

  /**
   * Deletes a waiting, delayed or dead job, and frees its id. False if the job is active, completed or unknown.
   *
   * @example
   * await mails.remove(jobId)
   */
  async remove(id: string, options: CallOptions = {}): Promise<boolean> {
    checkJobId(id)
    rejectUnknownOptions(options, knownOptions.call)
    return await this.#jobs.remove(id, options)
  }

  #addition(data: In, options: AddOptions) {
    const settings = parseAddOptions(options, this.#jobs.now())
    const id = settings.id ?? this.#jobs.newId()
    return { id, addition: this.#jobs.addition(id, this.#values.value(data), settings) }
  }

  #stateAt(position: string): JobState {
    if (position.startsWith('dead/')) return 'dead'
    return isDue(parseDueKey(position), this.#jobs.now()) ? 'waiting' : 'delayed'
  }

  #info(id: string, { data, failures, error, time }: JobRecord, state: JobState): JobInfo<V> {
    const info = { id, state, failures, error, time }
    try {
      return { ...info, data: this.#values.codec.decode(data) as V }
    } catch {
      // Such data are a common reason for a dead job, so they must not hide the list.
      return { ...info, data: undefined }
    }
  }
}
