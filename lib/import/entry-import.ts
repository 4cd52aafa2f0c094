// Writes the entries of an import into a running cluster, and tracks the line at which a failed import can continue.
import { setTimeout as sleep } from 'node:timers/promises'
import { StrettoError } from '../base/errors/errors.ts'
import type { Client } from '../client/client.ts'
import { putValue } from '../client/put-value.ts'
import { allWrites, WriteSeries } from '../client/write/write-series.ts'
import { keyText } from '../protocol/kv/key-text.ts'
import { JobImport } from '../queue/bulk/import-jobs.ts'
import { GroupedJobs, roleOf } from '../queue/bulk/put-job.ts'
import { splitQueueKey } from '../queue/format/queue-keys.ts'
import { batchesOf } from './batches.ts'
import { type DeferredPut, DeferredPuts } from './deferred-puts.ts'
import { type IndexRefusal, indexRefusalOf } from './index-refusal.ts'

export interface ImportedEntry {
  readonly line: number
  readonly key: Uint8Array
  readonly value: Uint8Array
  readonly ttl: number | undefined
  /** The key had a lease whose remaining time is unknown: without it, the key would stay for ever. */
  readonly isLeased: boolean
}

/** `derived`: a key of a queue that is written together with its job, or not at all. */
type Outcome = 'imported' | 'kept' | 'derived' | 'completedJobs' | 'unclearJobs'

interface ImportTerms {
  readonly fromLine: number
  /** Keeps the keys that exist. */
  readonly ifAbsent: boolean
  /** Also imports the jobs that the cluster may have completed. */
  readonly allJobs: boolean
  /** How long a batch waits for a busy cluster. */
  readonly timeoutMs: number
  /** Creates the error for an entry that the cluster has refused. */
  readonly errorAtLine: (error: StrettoError, line: number) => Error
}

/** Limits of a batch. While one is written, the next one is read. */
export const importBatchEntriesMax = 2_000
export const importBatchBytesMax = 4_194_304

/** Pause before a write that was refused for overload, unless the refusal names one. */
const retryMs = 100

/** One run of `import`. */
export class EntryImport {
  readonly counts: Record<Outcome, number> = { imported: 0, kept: 0, derived: 0, completedJobs: 0, unclearJobs: 0 }
  /** The number of entries that were left out because they had a lease. */
  leased = 0
  /** All lines before this one are imported. */
  nextLine: number
  readonly #series = new WriteSeries()
  readonly #db: Client<Uint8Array>
  readonly #terms: ImportTerms
  readonly #jobs: JobImport
  readonly #deferred: DeferredPuts<ImportedEntry & DeferredPut>
  /** The first line that is written only at the end: a job of a group, or a record that an index has refused. */
  #firstHeldLine = Number.POSITIVE_INFINITY

  constructor(db: Client<Uint8Array>, terms: ImportTerms) {
    this.nextLine = terms.fromLine
    this.#db = db
    this.#terms = terms
    this.#jobs = new JobImport(db, terms.allJobs)
    this.#deferred = new DeferredPuts(db)
  }

  /** The entries that indexes have refused, in the order of their lines. */
  get refused(): readonly (ImportedEntry & DeferredPut)[] {
    return this.#deferred.remaining
  }

  /** True if an entry is stored, even if its batch has failed. */
  get hasWritten(): boolean {
    return this.#series.changed > 0
  }

  /** Reads the next batch while it writes the current one. */
  async run(batches: AsyncIterable<readonly ImportedEntry[]>, interrupted: AbortSignal): Promise<void> {
    let writing = Promise.resolve()
    const grouped = new GroupedJobs<ImportedEntry>()
    try {
      for await (const batch of batches) {
        await writing
        const others: ImportedEntry[] = []
        for (const entry of batch) {
          if (grouped.holds(entry)) this.#firstHeldLine = Math.min(this.#firstHeldLine, entry.line)
          else others.push(entry)
        }
        writing = this.#write(others).then(
          () => void (this.nextLine = Math.min(batch.at(-1)!.line + 1, this.#firstHeldLine))
        )
        writing.catch(() => {})
      }
      await writing
      for await (const batch of batchesOf(grouped.inOrder())) {
        interrupted.throwIfAborted()
        await this.#write(batch)
      }
      interrupted.throwIfAborted()
      // An import that replaces no record frees no unique value.
      if (!this.#terms.ifAbsent) this.counts.imported += await this.#deferred.write()
    } catch (error) {
      await writing.catch(() => {})
      throw error
    }
  }

  async #write(batch: readonly ImportedEntry[]): Promise<void> {
    const deadline = performance.now() + this.#terms.timeoutMs
    const entries = batch.filter(({ isLeased }) => !isLeased)
    const writes = entries.map(entry => this.#writeEntry(entry, deadline))
    const outcomes = await allWrites(this.#series, writes, outcome => outcome === 'imported')
    for (const [at, entry] of entries.entries()) this.#record(entry, outcomes[at]!)
    this.leased += batch.length - entries.length
  }

  #record(entry: ImportedEntry, outcome: Outcome | IndexRefusal): void {
    const replacesDeferred = !this.#terms.ifAbsent && this.#deferred.discard(entry.key)
    // A line that a later one has overwritten counts as imported, as it does without an index.
    if (replacesDeferred && outcome === 'imported') this.counts.imported++
    if (typeof outcome === 'string') this.counts[outcome]++
    else {
      this.#deferred.add({ ...entry, refusal: outcome.text })
      this.#firstHeldLine = Math.min(this.#firstHeldLine, entry.line)
    }
  }

  /** Waits for a busy cluster until `deadline`. */
  async #writeEntry(entry: ImportedEntry, deadline: number): Promise<Outcome | IndexRefusal> {
    try {
      return await putEntry(this.#db, this.#jobs, entry, this.#terms.ifAbsent)
    } catch (error) {
      if (error instanceof StrettoError && error.code === 'OVERLOADED' && error.fate === 'not-applied') {
        const { retryAfterMs = retryMs } = error
        if (performance.now() + retryAfterMs > deadline) throw error
        await sleep(retryAfterMs)
        return this.#writeEntry(entry, deadline)
      }
      const refusal = indexRefusalOf(error)
      if (refusal !== null) return refusal
      if (!(error instanceof StrettoError) || error.retryable) throw error
      throw this.#terms.errorAtLine(error, entry.line)
    }
  }
}

async function putEntry(
  db: Client<Uint8Array>,
  jobs: JobImport,
  { key, value, ttl }: ImportedEntry,
  ifAbsent: boolean
): Promise<Outcome> {
  const inQueue = splitQueueKey(keyText(key))
  const role = roleOf({ key, value })
  if (role !== 'plain') return role === 'job' ? jobs.put(inQueue!, value) : role
  // A remembered id must not replace a job.
  return (await putValue(db, key, value, { ifAbsent: ifAbsent || inQueue !== null, ttl })) ? 'imported' : 'kept'
}
