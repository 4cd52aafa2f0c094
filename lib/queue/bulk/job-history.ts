// Follows jobs through the history of the store, to tell a job that was deleted from one that was completed.
//
// Both end with the deletion of the record. But only a claimed job can be completed, and a completion keeps the
// lock by which its worker is registered, whereas the deletion of a whole queue deletes that lock too.
import type { ReplayedChange } from '../../client/watch/key-changes.ts'
import {
  idOfPosition,
  isClaimKey,
  isPositionKey,
  isRecordKey,
  isReplacementKey,
  jobKey,
  parseClaimKey,
  replacementKey,
  splitQueueKey
} from '../format/queue-keys.ts'
import { registrationsPrefix } from '../worker/registration.ts'

/** What has happened to a job. */
export interface JobTrace {
  /** Its latest record, if the history has written one. */
  record?: Uint8Array | undefined
  /** The worker that holds it, or held it last. */
  worker?: string | undefined
  /** A record with its id has been created. */
  isAdded: boolean
  /** The latest job with its id was completed or cancelled; `maybe` if the history fits a deletion as well. */
  isCompleted: boolean | 'maybe'
  /** The revisions that have deleted its record, and its latest position. */
  recordDeletedAt?: number | undefined
  positionDeletedAt?: number | undefined
}

/** Keys have one character for each byte. A job is named by the key of its record. */
export class JobHistory {
  readonly #jobs = new Map<string, JobTrace>()
  /** The registrations that exist, as the prefix of the queue and the name of the worker. */
  readonly #workers = new Set<string>()

  traceOf(recordKey: string): JobTrace | undefined {
    return this.#jobs.get(recordKey)
  }

  /** Call it for the claims and registrations that exist where the history begins. */
  beginWith(key: string): void {
    const { prefix, rest } = splitQueueKey(key)!
    if (rest.startsWith(registrationsPrefix)) this.#workers.add(prefix + workerOf(rest))
    else this.#trace(prefix + jobKey(idOfPosition(rest))).worker = parseClaimKey(rest).worker
  }

  /** Takes all changes of the next revision, with the deletions first. */
  take(revision: number, changes: readonly ReplayedChange[]): void {
    const ended: [trace: JobTrace, prefix: string][] = []
    const unregistered = new Set<string>()
    for (const { key, value, isCreated } of changes) {
      const parts = splitQueueKey(key)
      if (parts === null) continue
      const { prefix, rest } = parts
      if (rest.startsWith(registrationsPrefix)) {
        ;(value === null ? unregistered : this.#workers).add(prefix + workerOf(rest))
      } else if (isRecordKey(rest)) {
        const trace = this.#trace(key)
        if (isCreated) Object.assign(trace, { isAdded: true, isCompleted: false })
        trace.recordDeletedAt = value === null ? revision : undefined
        if (value === null) ended.push([trace, prefix])
        else if (value.length === 0) trace.isCompleted = true
        else trace.record = value
        // A replacement that has taken over lives on as the record, and must not return beside it.
        const replacement = this.#jobs.get(prefix + replacementKey(rest.slice(jobKey('').length)))
        if (value !== null && replacement?.recordDeletedAt === revision) replacement.isCompleted = true
      } else if (isReplacementKey(rest)) {
        const trace = this.#trace(key)
        if (isCreated) Object.assign(trace, { isAdded: true, isCompleted: false })
        trace.recordDeletedAt = value === null ? revision : undefined
        trace.record = value ?? trace.record
      } else if (isPositionKey(rest)) {
        const trace = this.#trace(prefix + jobKey(idOfPosition(rest)))
        // A worker can claim a job whose record was already deleted. It runs nothing then, so the claim is ignored.
        if (value !== null && isClaimKey(rest) && (trace.recordDeletedAt ?? revision) < revision) continue
        if (value !== null) trace.worker = isClaimKey(rest) ? parseClaimKey(rest).worker : undefined
        trace.positionDeletedAt = value === null ? revision : undefined
      }
    }
    for (const [trace, prefix] of ended) {
      // A completion deletes the claim in the same revision.
      if (trace.worker === undefined || unregistered.has(prefix + trace.worker)) continue
      if (trace.positionDeletedAt !== undefined && trace.positionDeletedAt < revision) continue
      trace.isCompleted ||= this.#workers.has(prefix + trace.worker) || 'maybe'
      if (trace.isCompleted === true) trace.record = undefined
    }
    for (const worker of unregistered) this.#workers.delete(worker)
  }

  #trace(recordKey: string): JobTrace {
    let trace = this.#jobs.get(recordKey)
    if (trace === undefined) {
      trace = { isAdded: false, isCompleted: false }
      this.#jobs.set(recordKey, trace)
    }
    return trace
  }
}

function workerOf(registration: string): string {
  return registration.slice(registrationsPrefix.length).split('\0', 1)[0]!
}
