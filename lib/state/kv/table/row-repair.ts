// Repairs corrupt blocks of the state in place: their entries come from another replica, as they
// were at the last flush.
//
// The history in a corrupt block cannot come from elsewhere, since each replica has its own. So revisions before
// the last flush become unreadable here, as after a snapshot. The effects of records that are still in the log
// cannot be left out: later revisions need them too, so without them the whole state is replaced. Rows that every
// start needs have copies.
import { concatBytes } from '../../../base/bytes.ts'
import type { Done, EagerDone, Env } from '../../../base/env.ts'
import { isLostSector } from '../../../base/errors/error-causes.ts'
import { asStrettoError, StrettoError } from '../../../base/errors/errors.ts'
import { keyText } from '../../../protocol/kv/key-text.ts'
import { packScan } from '../../../protocol/kv/queries.ts'
import { readPageContent } from '../../../protocol/kv/read-page.ts'
import { keyAfter } from '../../../protocol/kv/watches.ts'
import type { Index } from '../../../raft/types.ts'
import { RowBatch } from '../../../storage/lsm/batch.ts'
import type { CorruptRange, Replacement } from '../../../storage/lsm/section.ts'
import type { StateLimits } from '../../../storage/rows/limits.ts'
import { allRows, effectsUpTo, entryKey, entryRange, historyRange } from '../../../storage/rows/row-format.ts'
import { checkTwice, type RowStore, storedOnce } from '../../../storage/rows/row-store.ts'
import type { Replicas, Source } from '../../state-machine.ts'
import { writeEntry } from './entry-row.ts'
import type { RowCache } from './row-cache.ts'
import { Version } from './version.ts'

interface RowRepairParts {
  readonly store: RowStore
  readonly cache: RowCache
  readonly env: Env
  /** Revision of the last flush. */
  readonly flushedRevision: () => number
  /** The log begins after this record. */
  readonly logBase: () => Index
  /** Refuses reads below the last flush from now on, also after a crash. */
  readonly dropHistory: (done: EagerDone) => void
}

/** How long an apply waits for another replica that can help, before the state is replaced. */
const helpWaitMs = 10_000
/** A repair that has found nothing counts for this time: an error long after it is a new one. */
const vainMs = 60_000

/** An apply that cannot continue without a corrupt row. */
interface BlockedApply {
  readonly error: StrettoError
  /** Where the row is; null if that is not known. */
  readonly row: Buffer | null
  /** Continues; with an error, the apply fails. */
  readonly resume: Done
  /** On the Env clock. */
  readonly since: number
}

/**
 * What an apply does about a corrupt row. It `refuses` the command that needs the row, and executes the others, only if
 * no other member has the row. A member that is not alone never refuses what others may execute.
 */
export type BlockDecision = 'waits' | 'refuses' | 'fails'

/** Finds the corrupt ranges of the key-value state, and fetches their entries from other replicas. */
export class RowRepair {
  readonly #parts: RowRepairParts
  #replicas: Replicas | null = null
  #blocked: BlockedApply | null = null
  /**
   * Error and row of the last apply that was resumed although nothing was found corrupt: if both come again, it fails.
   */
  #resumedAfter = ''
  /** This run has repaired a part, or let an apply continue. */
  #progress = true
  /** End of the last run, on the Env clock. */
  #endedAt = Number.NEGATIVE_INFINITY

  constructor(parts: RowRepairParts) {
    this.#parts = parts
  }

  connect(replicas: Replicas): void {
    this.#replicas = replicas
  }

  /** Why an apply waits; null if none does. */
  get corruption(): StrettoError | null {
    return this.#blocked?.error ?? null
  }

  /** Decides about an apply that cannot read a row. If it waits, `resume` is called once the row is repaired. */
  block(error: StrettoError, resume: Done): BlockDecision {
    const isReadError = error.code === 'CORRUPT' || error.code === 'UNAVAILABLE'
    if (this.#replicas === null || !isReadError) return 'fails'
    if (this.#replicas.none) return 'refuses'
    const blocked = { error, row: this.#parts.store.takeUnreadable(), resume, since: this.#parts.env.now() }
    this.#forgetOldRuns()
    if (causeOf(blocked) === this.#resumedAfter && this.#replicas.canReplace) return 'fails'
    this.#blocked = blocked
    return 'waits'
  }

  /**
   * Checks the whole state and repairs what is corrupt. It reports the error of the first part that cannot be repaired.
   * It also fails if two checks in a row find nothing although something is unreadable. After UNAVAILABLE, an apply may
   * keep waiting for the next run.
   */
  run(done: EagerDone): void {
    this.#forgetOldRuns()
    this.#endedAt = Number.POSITIVE_INFINITY
    const wasInVain = !this.#progress
    this.#progress = false
    this.#repairFrom(allRows.from, null, error => {
      const isInVain = wasInVain && !this.#progress && this.#blocked === null
      const fault =
        error ?? (isInVain ? new StrettoError('CORRUPT', 'the corruption is not in any block of the state') : null)
      if (!this.#mayGetHelp(fault)) {
        // The only replica stays in use: the apply continues, and refuses what it cannot read.
        const goesOn = fault === null || this.#replicas?.none === true
        this.resume(goesOn ? null : this.corruption, fault === null && this.#progress)
      }
      // A check that could not read says nothing about corruption.
      if (error !== null) this.#progress = true
      this.#endedAt = this.#parts.env.now()
      done(fault)
    })
  }

  /** Right after a start, the others may not have reached the revision of the last flush, or be connected. */
  #mayGetHelp(fault: Error | null): boolean {
    if (this.#blocked === null || fault === null || this.#replicas!.none) return false
    // Learners would execute the command that this sole voter refuses, so it waits for them, or until they are removed.
    if (!this.#replicas!.canReplace) return true
    const isUnavailable = fault instanceof StrettoError && fault.code === 'UNAVAILABLE'
    return isUnavailable && this.#parts.env.now() - this.#blocked.since < helpWaitMs
  }

  #forgetOldRuns(): void {
    if (this.#parts.env.now() - this.#endedAt < vainMs) return
    this.#progress = true
    this.#resumedAfter = ''
  }

  /** Continues the apply that waits, if any. `repaired`: there was corruption, so that another error is a new one. */
  resume(error: Error | null, repaired = false): void {
    const blocked = this.#blocked
    if (blocked === null) return
    this.#blocked = null
    this.#progress = true
    this.#resumedAfter = repaired ? '' : causeOf(blocked)
    blocked.resume(error)
  }

  /** Null: no part is left. A part that an apply waits for comes first. `fault`: that of an earlier part. */
  #repairFrom(row: Buffer | null, fault: Error | null, done: EagerDone): void {
    const urgent = this.#blocked?.row ?? null
    if (urgent !== null) {
      this.#repairPart(urgent, (error, { repaired }) => {
        if (error !== null) return done(error)
        this.resume(null, repaired)
        this.#repairFrom(row, fault, done)
      })
    } else if (row === null) done(fault)
    else {
      this.#repairPart(row, (error, { next }) => {
        // The whole state will not be replaced, so the other parts matter.
        if (error === null || this.#replicas?.none === true) this.#repairFrom(next, fault ?? error, done)
        else done(error)
      })
    }
  }

  #repairPart(row: Buffer, done: Done<RepairedPart>): void {
    const { store, cache, env } = this.#parts
    checkTwice(store, env, row, (error, { ranges, copied, next }) => {
      const untouched = { repaired: false, next }
      if (error !== null || (ranges.length === 0 && !copied)) return done(error, untouched)
      const end = (error: Error | null): void => {
        if (error === null) this.#progress = true
        else if (ranges.length > 0) this.#confirmLoss(ranges[0]!)
        // A cached row may be the last intact copy, so it stays unless other replicas have supplied rows.
        if (error === null && ranges.length > 0 && this.#replicas?.none === false) cache.clear()
        done(error, { repaired: error === null, next })
      }
      this.#replace(ranges, [], (error, replacements) => {
        if (error === null) store.repair(row, replacements, end)
        else end(error)
      })
    })
  }

  /**
   * Confirms the loss of rows that the check could not read either and that cannot be repaired. The waiting apply would
   * fail again in every run, so it ends with CORRUPT, which causes the state to be replaced.
   */
  #confirmLoss({ message }: CorruptRange): void {
    if (this.#blocked === null || !isLostSector(this.#blocked.error)) return
    this.#blocked = { ...this.#blocked, error: new StrettoError('CORRUPT', message) }
  }

  /** Collects what takes the place of the ranges, one after the other. */
  #replace(
    ranges: readonly CorruptRange[],
    found: readonly Replacement[],
    done: EagerDone<readonly Replacement[]>
  ): void {
    const range = ranges[found.length]
    if (range === undefined) return done(null, found)
    const { from, to, message, unread = false } = range
    const end = effectsUpTo(this.#parts.logBase()).to
    if (Buffer.compare(from, storedOnce.from) < 0 || to === null || Buffer.compare(to, end) > 0) {
      // It may be an outage of the disk. An apply that fails makes the state unusable, so it waits first.
      const waits = unread && this.#blocked !== null
      return done(new StrettoError(waits ? 'UNAVAILABLE' : 'CORRUPT', message, { fate: 'unknown' }), found)
    }
    const batch = new RowBatch()
    const add = (error: Error | null): void => {
      if (error === null) this.#replace(ranges, [...found, { ...range, rows: batch.pack() }], done)
      else done(error, found)
    }
    const hasEntries = Buffer.compare(from, historyRange.from) < 0
    const hasHistory = Buffer.compare(to, historyRange.from) > 0
    const fetched = (error: Error | null): void => {
      if (error === null && hasHistory) this.#parts.dropHistory(add)
      else add(error)
    }
    if (hasEntries) this.#fetch({ ...entryRange(from, to), revision: this.#parts.flushedRevision() }, batch, fetched)
    else fetched(null)
  }

  /** Adds the entries of a range as another replica has them at this revision. */
  #fetch({ from, to, revision }: EntriesAtRevision, batch: RowBatch, done: EagerDone): void {
    if (this.#replicas === null) return done(new StrettoError('CORRUPT', 'no other replica is known'))
    const request = packScan({ from, to, limit: 0, reverse: false, keysOnly: false, atRevision: revision })
    this.#replicas.ask(request, (error, answer) => {
      if (error !== null) return done(error)
      let last: Uint8Array | null
      try {
        last = addEntries(answer.subarray(1), revision, batch)
      } catch (error) {
        return done(asStrettoError(error))
      }
      if (answer[0] === lastPage || last === null) done(null)
      else this.#fetch({ from: keyAfter(last), to, revision }, batch, done)
    })
  }
}

interface RepairedPart {
  readonly repaired: boolean
  /** Where the next part begins; null at the end. */
  readonly next: Buffer | null
}

/** Many errors of a disk have the same text. */
function causeOf({ error, row }: BlockedApply): string {
  return `${error.message} ${row?.toString('hex')}`
}

/** The first byte of an answer: no page follows. */
const lastPage = 1

/** Answers a request of another replica: one page of the scan. */
export function answerReplica(open: () => Source, { repairPageBytes }: StateLimits, done: EagerDone<Uint8Array>): void {
  let scan: Source
  try {
    scan = open()
  } catch (error) {
    return done(asStrettoError(error), new Uint8Array(0))
  }
  scan.page(repairPageBytes, (error, { bytes, last }) => {
    scan.close()
    done(error, concatBytes([Uint8Array.of(last ? lastPage : 0), bytes]))
  })
}

interface EntriesAtRevision {
  readonly from: Uint8Array
  readonly to: Uint8Array | null
  readonly revision: number
}

/** Adds the entries of a page to the batch. Returns the last key, or null if the page is empty. */
function addEntries(page: Uint8Array, revision: number, batch: RowBatch): Uint8Array | null {
  const content = readPageContent(page)
  if (content.revision !== revision) throw new StrettoError('CORRUPT', 'another replica has sent another revision')
  for (const { key, value, createRevision, modRevision, version: count, leaseId } of content.entries) {
    // The history takes the value of a record that is not in the log from the entry, as after a snapshot.
    const version = new Version(keyText(key), modRevision, 0, 0)
    version.createRevision = createRevision
    version.version = count
    version.leaseId = leaseId
    version.setValue(value!, 0, value!.length)
    const row = entryKey(version.key)
    batch.put(row, writeEntry(row, version))
  }
  return content.entries.at(-1)?.key ?? null
}
