// Puts deleted entries back into a running cluster, with the time that they had left.
//
// A key returns only if it is absent, the named change has deleted it, and nothing has created it since. An earlier run
// has created it, so a second one changes nothing, whatever the application has done with the key in between.
import type { EarlierEntry, ReadEarlierEntries } from '../backup/restore/past-entries.ts'
import { StrettoError } from '../base/errors/errors.ts'
import type { Client, Entry } from '../client/client.ts'
import { putValue } from '../client/put-value.ts'
import { endOfPrefix } from '../client/values/encoding.ts'
import { reservedRangeOf } from '../client/values/reserved-keys.ts'
import { type ReplayedChange, replayChanges } from '../client/watch/key-changes.ts'
import { allWrites, WriteSeries } from '../client/write/write-series.ts'
import { batchesOf } from '../import/batches.ts'
import { indexRefusalOf } from '../import/index-refusal.ts'
import type { KeyRange, LeaseId } from '../protocol/kv/fields.ts'
import { keyBytes, keyText } from '../protocol/kv/key-text.ts'
import { JobHistory } from '../queue/bulk/job-history.ts'
import { GroupedJobs, putJob, roleOf } from '../queue/bulk/put-job.ts'
import { claimPrefixes, splitQueueKey } from '../queue/format/queue-keys.ts'
import { registrationsPrefix } from '../queue/worker/registration.ts'
import { livingLeases, restoredExpiry } from './restored-expiry.ts'

/**
 * What becomes of an entry or a job. It is `kept` if its key exists, `deletedLater` if a change after the named one has
 * deleted it, and `superseded` if it has been created again, or completed, and is gone now. With `unknownTtl` its lease
 * is gone and its ttl is unknown, and with `unclearJobs` it may have been completed. It is `refused` if an
 * index does not accept it, as when another record has taken its unique values.
 */
export type PutBackOutcome =
  | 'restored'
  | 'kept'
  | 'expired'
  | 'unknownTtl'
  | 'deletedLater'
  | 'superseded'
  | 'unclearJobs'
  | 'refused'

export interface PutBackTerms {
  readonly range: KeyRange
  /** The entries at `revision`. */
  readonly read: ReadEarlierEntries
  readonly revision: number
  /** The revision whose deletions are undone; null for all deletions after `revision`. */
  readonly deletion: number | null
  /** Reads the keys of the range that exist directly after `deletion`, if the history no longer has it. */
  readonly readSurvivors: () => Promise<ReadonlySet<string>>
  /** False only finds out what would happen. */
  readonly writes: boolean
  /** For entries whose remaining time is unknown, in milliseconds; without it they are left out. */
  readonly ttlMs: number | undefined
  /** Also puts back the jobs that may have been completed. */
  readonly allJobs: boolean
}

/** One run of `undo`. Keys are strings with one character for each byte. */
export class PutBack {
  /** False if the history lacks some of the changes since the revision of the entries. */
  knowsAllChanges = true
  /** Why indexes have refused entries. Each text names the key and the index. */
  readonly refusals: string[] = []
  readonly #db: Client<Uint8Array>
  readonly #terms: PutBackTerms
  readonly #series = new WriteSeries()
  readonly #jobs = new JobHistory()
  /** The first deletion of each key outside of jobs. */
  readonly #deletedAt = new Map<string, number>()
  readonly #created = new Set<string>()
  #survivors: ReadonlySet<string> | null = null

  constructor(db: Client<Uint8Array>, terms: PutBackTerms) {
    this.#db = db
    this.#terms = terms
  }

  /** True if an entry is stored, even if its batch has failed. */
  get hasWritten(): boolean {
    return this.#terms.writes && this.#series.changed > 0
  }

  async *run(): AsyncGenerator<readonly [EarlierEntry, PutBackOutcome]> {
    await this.#readHistory()
    const { read, range } = this.#terms
    for await (const batch of batchesOf(withGroupsLast(read(range)))) {
      const living = await livingLeases(this.#db, batch)
      const plain = batch.filter(entry => roleOf(entry) === 'plain')
      yield* await this.#putAll(plain, entry => this.#putEntry(entry, living))
      // The jobs follow, since a queue may have been paused. Their writes are sent in order, after all reads.
      const jobs = batch.filter(entry => roleOf(entry) === 'job')
      const present = await Promise.all(jobs.map(({ key }) => this.#db.get(key)))
      yield* await this.#putAll(jobs, (job, at) => this.#putJob(job, present[at]!))
    }
  }

  async #putAll(
    entries: readonly EarlierEntry[],
    put: (entry: EarlierEntry, at: number) => Promise<PutBackOutcome>
  ): Promise<(readonly [EarlierEntry, PutBackOutcome])[]> {
    const outcomes = await allWrites(this.#series, entries.map(put), outcome => outcome === 'restored')
    return entries.map((entry, at) => [entry, outcomes[at]!])
  }

  /** The entries are read first: that fails if the history has lost them, and finds the queues and their workers. */
  async #readHistory(): Promise<void> {
    const { read, revision, deletion, readSurvivors } = this.#terms
    const range = withWholeQueues(this.#terms.range)
    const workerKeys = [registrationsPrefix, ...claimPrefixes]
    for await (const entry of read(range)) {
      const key = keyText(entry.key)
      const rest = splitQueueKey(key)?.rest ?? ''
      if (workerKeys.some(prefix => rest.startsWith(prefix))) this.#jobs.beginWith(key)
    }
    this.knowsAllChanges = await replayChanges(this.#db, range, revision, (at, changes) => this.#take(at, changes))
    if (!this.knowsAllChanges && deletion !== null) this.#survivors = await readSurvivors()
  }

  #take(revision: number, changes: readonly ReplayedChange[]): void {
    this.#jobs.take(revision, changes)
    for (const { key, value, isCreated } of changes) {
      if (isCreated) this.#created.add(key)
      else if (value === null && !this.#deletedAt.has(key)) this.#deletedAt.set(key, revision)
    }
  }

  #isNamed(key: string): boolean {
    const { deletion } = this.#terms
    if (deletion === null) return true
    return this.#survivors === null ? this.#deletedAt.get(key) === deletion : !this.#survivors.has(key)
  }

  async #putEntry(
    { key, value, leaseId, expiresAt }: EarlierEntry,
    living: ReadonlySet<LeaseId>
  ): Promise<PutBackOutcome> {
    const { writes, ttlMs } = this.#terms
    const text = keyText(key)
    if ((await this.#db.get(key)) !== null) return 'kept'
    if (!this.#isNamed(text)) return 'deletedLater'
    if (this.#created.has(text)) return 'superseded'
    // The holder of a lock has lost it with its key. The key would only keep others waiting.
    if (leaseId !== 0 && reservedRangeOf(text) !== null && splitQueueKey(text) === null) return 'expired'
    const expiry = restoredExpiry({ leaseId, expiresAt }, { living, now: Date.now(), ttlMs })
    if (typeof expiry === 'string') return expiry
    if (!writes) return 'restored'
    try {
      return (await putValue(this.#db, key, value, { ifAbsent: true, ...expiry })) ? 'restored' : 'kept'
    } catch (error) {
      if (error instanceof StrettoError && error.code === 'LEASE_NOT_FOUND') return 'expired'
      const refusal = indexRefusalOf(error)
      if (refusal === null) throw error
      this.refusals.push(refusal.text)
      return 'refused'
    }
  }

  async #putJob({ key, value }: EarlierEntry, present: Entry<unknown> | null): Promise<PutBackOutcome> {
    const { writes, deletion, allJobs, revision } = this.#terms
    const text = keyText(key)
    const trace = this.#jobs.traceOf(text)
    // A deletion in pages takes the position of a job and its record at different revisions.
    const lostAt = trace?.positionDeletedAt
    const hasLostPosition = lostAt !== undefined && (deletion === null || lostAt === deletion)
    if (present !== null && !(hasLostPosition && present.modRevision <= revision)) return 'kept'
    if (trace?.isAdded === true || trace?.isCompleted === true) return 'superseded'
    if (!hasLostPosition && !this.#isNamed(text)) return 'deletedLater'
    const isUnclear = !this.knowsAllChanges || trace?.isCompleted === 'maybe'
    if (isUnclear && present === null && !allJobs) return 'unclearJobs'
    if (!writes) return 'restored'
    return (await putJob(this.#db, splitQueueKey(text)!, trace?.record ?? value, present?.modRevision))
      ? 'restored'
      : 'kept'
  }
}

/** The history of a job is spread over all keys of its queue. */
function withWholeQueues({ from, to }: KeyRange): KeyRange {
  const first = splitQueueKey(keyText(from))
  const last = to === null ? null : splitQueueKey(keyText(to))
  return {
    from: first === null ? from : keyBytes(first.prefix),
    to: last === null ? to : endOfPrefix(keyBytes(last.prefix))
  }
}

async function* withGroupsLast(entries: AsyncIterable<EarlierEntry>): AsyncGenerator<EarlierEntry> {
  const grouped = new GroupedJobs<EarlierEntry>()
  for await (const entry of entries) if (!grouped.holds(entry)) yield entry
  yield* grouped.inOrder()
}
