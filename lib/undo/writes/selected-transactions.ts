// Collects the selected transactions from the stream of all transactions, and follows their keys up to the present.
//
// It holds the entries that the selected transactions have replaced, because the writes of the undo may push them out
// of the history. Of other transactions it keeps only the revisions at which they have changed one of those keys.
// After a selected increment, it also follows the puts to other keys, as `counter-rule.ts` requires.
import { encodeText } from '../../client/encoding.ts'
import { reservedRangeOf } from '../../client/reserved-keys.ts'
import type { LeaseId } from '../../protocol/kv/fields.ts'
import { keyText } from '../../protocol/kv/key-text.ts'
import { isRecordKey } from '../../queue/bulk/job-history.ts'
import { decodeJob, isMalformed } from '../../queue/format/job-record.ts'
import { splitQueueKey } from '../../queue/format/queue-keys.ts'
import { isRun } from '../../queue/format/schedule-times.ts'
import { type CounterKeys, CounterRule, type FollowedWrite, isIncrement } from './counter-rule.ts'
import { KeyTimeline } from './key-timeline.ts'
import type { PastChange, PastTransaction, ReplacedEntry, UndoSelection } from './past-transaction.ts'
import { receiptKey, receiptOf, type UndoReceipt } from './receipt.ts'

export interface SelectedWrite extends FollowedWrite {
  /** The entry that an undo restores; null if it deletes the key. */
  readonly previous: ReplacedEntry | null
}

export interface SelectedTransaction {
  readonly revision: number
  /** Its writes to keys of the application, which excludes the keys of queues and locks. */
  readonly writes: readonly SelectedWrite[]
  /** For each job that it has added, the writes of the job's record and position. */
  readonly addedJobs: readonly (readonly SelectedWrite[])[]
  /** The number of jobs that it has changed in a way that is never taken back, such as a completion. */
  readonly otherJobs: number
  /** The counters that it has changed apart from the records that may use their numbers. */
  readonly counters: CounterKeys
  /** True if an undo has committed it. */
  readonly isUndo: boolean
}

const noCounters: CounterKeys = { raised: null, lowered: null }
/** Limits the memory for puts that are not selected. Further ones count as staying, even if they are taken back. */
const otherPutsMax = 100_000

/** The transactions of a selection. Pass every transaction after `selection.after` to `take`, in order. */
export class SelectedTransactions {
  selection: UndoSelection
  /** The transactions, oldest first. */
  list: SelectedTransaction[] = []
  /** The leases that have expired while a followed key was attached to them. */
  readonly expiredLeases = new Set<LeaseId>()
  readonly counterRule = new CounterRule()
  readonly #timelines = new Map<string, KeyTimeline>()
  #hasIncrement = false
  #otherPuts = 0

  constructor(selection: UndoSelection) {
    this.selection = selection
  }

  take(transaction: PastTransaction): void {
    const { revision, isExpiry, changes } = transaction
    const receipt = receiptOf(transaction)
    if (receipt !== null && revision <= this.selection.until) this.#adoptEnd(receipt.selection)
    if (receipt !== null && !this.#isOrdinaryWrite(revision, receipt)) {
      for (const [key, target] of receipt.rewinds) this.#timelines.get(key)?.rewind(revision, target, receipt.decidedAt)
      if (!isSameCommand(receipt.selection, this.selection)) this.counterRule.reconsiderPuts()
    } else if (!isExpiry) {
      const written = receipt === null ? transaction : withAbsentKeys(transaction, receipt)
      for (const { key } of written.changes) this.#timelines.get(key)?.write(revision)
      const isSelected = this.#isSelected(written)
      if (this.#hasIncrement) this.#notePuts(written, isSelected)
      if (isSelected) this.#select(written, receipt)
    }
    if (receipt !== null) this.#noteReset(revision, receipt)
    for (const { key, value, leaseId } of changes) {
      const timeline = this.#timelines.get(key)
      if (timeline === undefined) continue
      if (isExpiry) this.expiredLeases.add(timeline.leaseId)
      timeline.modRevision = value === null ? 0 : revision
      timeline.changedAt = revision
      timeline.leaseId = leaseId
    }
  }

  /** A repeated command without an end must not take back what the application has written since its first run. */
  #adoptEnd(earlier: UndoSelection): void {
    const { isOpenEnded } = this.selection
    if (!isOpenEnded || !earlier.isOpenEnded || !isSameCommand(earlier, this.selection)) return
    this.selection = earlier
    this.list = this.list.filter(({ revision }) => revision <= earlier.until)
  }

  /** An undo within the span that has taken back writes from before the span can be taken back like any other write. */
  #isOrdinaryWrite(revision: number, { rewinds }: UndoReceipt): boolean {
    const { after, until } = this.selection
    return revision <= until && rewinds.some(([, target]) => target <= after)
  }

  #isSelected({ revision, changes }: PastTransaction): boolean {
    const { from, to, until } = this.selection
    return (
      revision <= until && changes.some(({ key }) => key >= from && (to === null || key < to) && key !== receiptKey)
    )
  }

  #notePuts({ revision, changes }: PastTransaction, isSelected: boolean): void {
    for (const { key, value } of changes) {
      const isJob = isJobRecord(key)
      if (value === null || (!isJob && reservedRangeOf(key) !== null)) continue
      const followed = isSelected || ++this.#otherPuts <= otherPutsMax ? this.#followKey(revision, key) : null
      this.counterRule.addPut({ revision, followed, isJob })
    }
  }

  #noteReset(revision: number, receipt: UndoReceipt): void {
    const key = receipt.counters.lowered
    if (key === null) return
    const target = Math.min(...receipt.rewinds.map(([, before]) => before))
    const followed = this.#isOrdinaryWrite(revision, receipt) ? this.#followKey(revision, key) : null
    this.counterRule.resets.push({ revision, followed, key, target })
  }

  #select({ revision, changes }: PastTransaction, receipt: UndoReceipt | null): void {
    const follow = (change: PastChange): SelectedWrite => this.#follow(revision, change)
    const reserved = new Map(changes.filter(({ key }) => reservedRangeOf(key) !== null).map(each => [each.key, each]))
    const records = [...reserved.values()].filter(({ key }) => isJobRecord(key))
    const addedJobs = records.flatMap(record => {
      const position = reserved.get(positionOfAddedJob(record) ?? '')
      return position?.previous === null ? [[follow(record), follow(position)]] : []
    })
    const writes = changes.filter(({ key }) => !reserved.has(key)).map(follow)
    const hasOnlyIncrements = reserved.size === 0 && changes.every(isIncrement)
    const counters = receipt?.counters ?? (hasOnlyIncrements ? { raised: changes[0]!.key, lowered: null } : noCounters)
    this.#hasIncrement ||= counters.raised !== null
    const otherJobs = records.length - addedJobs.length
    this.list.push({ revision, writes, addedJobs, otherJobs, counters, isUndo: receipt !== null })
  }

  #follow(revision: number, { key, previous }: PastChange): SelectedWrite {
    const { timeline, write } = this.#followKey(revision, key)
    // The value may be a view into a whole message. Small buffers share a pool, which needs the least memory.
    return { timeline, write, previous: previous && { ...previous, value: Buffer.from(previous.value) } }
  }

  #followKey(revision: number, key: string): FollowedWrite {
    let timeline = this.#timelines.get(key)
    if (timeline === undefined) {
      timeline = new KeyTimeline(key)
      timeline.write(revision)
      this.#timelines.set(key, timeline)
    }
    return { timeline, write: timeline.newest! }
  }
}

/** Compares everything but the end of the span. */
function isSameCommand(one: UndoSelection, other: UndoSelection): boolean {
  return one.from === other.from && one.to === other.to && one.after === other.after
}

function isJobRecord(key: string): boolean {
  return isRecordKey(splitQueueKey(key)?.rest ?? '')
}

/**
 * An undo that takes back both the creation and the deletion of a key does not change that key. The key still counts as
 * one of its writes, because taking back the undo must put all of those transactions into effect again.
 */
function withAbsentKeys(undo: PastTransaction, { rewinds }: UndoReceipt): PastTransaction {
  const changed = new Set(undo.changes.map(({ key }) => key))
  const absent = rewinds.flatMap(([key]) => (changed.has(key) ? [] : { key, value: null, leaseId: 0, previous: null }))
  return { ...undo, changes: [...undo.changes, ...absent] }
}

/**
 * Returns null unless the change adds a job that consists of its record and its position alone. A repeating job is
 * never removed, since applications add it again at each start and rely on the one that exists.
 */
function positionOfAddedJob({ key, value, previous }: PastChange): string | null {
  const job = previous === null && value !== null ? decodeJob(value) : null
  if (job === null || isMalformed(job) || isRun(job) || job.isHolder === true) return null
  return splitQueueKey(key)!.prefix + keyText(encodeText(job.position))
}
