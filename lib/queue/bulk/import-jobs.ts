// Imports jobs as units, unless the history of the cluster shows that it has completed them.
import type { Client } from '../../client/client.ts'
import { endOfPrefix, fromBinaryString } from '../../client/values/encoding.ts'
import { replayChanges } from '../../client/watch/key-changes.ts'
import type { JobQueueKey } from '../format/queue-keys.ts'
import { JobHistory } from './job-history.ts'
import { putJob } from './put-job.ts'

/** The revision of a store that was never written. */
const firstRevision = 1

/** The jobs of one import. */
export class JobImport {
  readonly #db: Client<Uint8Array>
  readonly #allJobs: boolean
  /** The history of each queue, by its prefix. It is read once, before the first job of that queue is imported. */
  readonly #histories = new Map<string, Promise<{ readonly jobs: JobHistory; readonly isWhole: boolean }>>()

  /** @param allJobs - Also imports the jobs that the cluster may have completed. */
  constructor(db: Client<Uint8Array>, allJobs: boolean) {
    this.#db = db
    this.#allJobs = allJobs
  }

  /** A job that exists is always kept: its record may have changed together with its position. */
  async put(key: JobQueueKey, record: Uint8Array): Promise<'imported' | 'kept' | 'completedJobs' | 'unclearJobs'> {
    const { prefix, rest } = key
    const history = this.#histories.get(prefix) ?? this.#readHistory(fromBinaryString(prefix))
    this.#histories.set(prefix, history)
    const { jobs, isWhole } = await history
    const trace = jobs.traceOf(prefix + rest)
    if (trace?.isCompleted === true) return 'completedJobs'
    // The job existed when the history was read. If it has been completed since, writing it would run it twice.
    if (trace !== undefined && trace.recordDeletedAt === undefined) return 'kept'
    if ((trace?.isCompleted === 'maybe' || !isWhole) && !this.#allJobs)
      return (await this.#db.get(fromBinaryString(prefix + rest))) === null ? 'unclearJobs' : 'kept'
    return (await putJob(this.#db, key, trace?.record ?? record)) ? 'imported' : 'kept'
  }

  async #readHistory(from: Uint8Array) {
    const jobs = new JobHistory()
    const range = { from, to: endOfPrefix(from) }
    const isWhole = await replayChanges(this.#db, range, firstRevision, (at, changes) => jobs.take(at, changes))
    return { jobs, isWhole }
  }
}
