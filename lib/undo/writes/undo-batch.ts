// Decides which transactions can be taken back, and combines them into one new transaction.
//
// The rule: a transaction is taken back only if, for each of its keys, its write is the newest one that is in effect.
// Transactions are decided newest first. One that is kept stays the newest write of its keys, so the same rule also
// keeps the older transactions that share a key with it. `counter-rule.ts` adds a rule for counters of ids.
import { commandBytesMax } from '../../client/write/write-batch.ts'
import { keyBytesMax } from '../../protocol/kv/fields.ts'
import type { RestoredExpiry } from '../restored-expiry.ts'
import type { CounterKeys, CounterObstacle, FindCounterObstacle, FollowedWrite } from './counter-rule.ts'
import type { KeyTimeline, TimelineWrite } from './key-timeline.ts'
import type { ReplacedEntry } from './past-transaction.ts'
import type { SelectedTransaction, SelectedWrite } from './selected-transactions.ts'

/** A transaction has 10,000 steps, of which each key needs two. It can grant 4,096 leases, and a key may need one. */
const keysMax = 4_000
/** The rest is for the receipt, which includes the bounds of the selected range and the keys of two counters. */
const bytesMax = commandBytesMax - 4 * keyBytesMax - 1_024
/** An upper bound for the numbers and headers that the undo of one key adds to a transaction. */
const encodingBytes = 80

/** A selected transaction that is not taken back. */
export interface KeptTransaction {
  readonly revision: number
  readonly reason: 'conflict' | 'unknownTtl' | 'tooLarge' | 'index' | CounterObstacle['reason']
  /** A key to which the reason applies, with one character for each byte. */
  readonly key: string
  /** For a conflict or a counter: the revision of the later write that stays. */
  readonly changedAt?: number
  /** For an index: the refusal of the cluster, which names the record and the index. */
  readonly refusal?: string
  /** True if a run in pages has taken back some of its keys. */
  readonly isPartial: boolean
}

/** Only the cluster knows what its indexes accept, so a run learns these limits from refused commits. */
export interface IndexLimits {
  /** Why the undo of a transaction is refused. */
  readonly refusal?: string
  /** The number of keys to try next, after more of them have changed too many entries for one command. */
  readonly keysMax?: number
}

/** Writes that the batch takes back. After a `page`, more writes of the same transaction remain. */
interface UndoneWrites {
  readonly kind: 'undone' | 'page'
  readonly writes: readonly SelectedWrite[]
  readonly removedJobs: number
  /** The jobs that the transaction has added or changed, and that stay as they are. */
  readonly untouchedJobs: number
}

/** `internal`: the transaction has changed only locks and queues, in ways that are never taken back. */
export type UndoDecision =
  | UndoneWrites
  | { readonly kind: 'kept'; readonly kept: KeptTransaction }
  | { readonly kind: 'alreadyUndone' }
  | { readonly kind: 'internal' }

/** Counts the keys and bytes that are left in one transaction. */
export class TransactionSpace {
  #keys: number
  #bytes = bytesMax

  constructor(keys = keysMax) {
    this.#keys = keys
  }

  /** Returns false if the writes do not fit, and for all further calls. */
  take(writes: readonly SelectedWrite[]): boolean {
    this.#keys -= writes.length
    // The comparison, the operation and the receipt each name the key.
    for (const { timeline, previous } of writes)
      this.#bytes -= 3 * timeline.key.length + (previous?.value.length ?? 0) + encodingBytes
    return this.#keys >= 0 && this.#bytes >= 0
  }
}

/** The writes of one transaction of an undo. Add either a single transaction, or several that fit together. */
export class UndoBatch {
  /** For each key, the oldest write that the batch takes back. The key gets the entry that this write has replaced. */
  readonly oldest = new Map<KeyTimeline, SelectedWrite>()
  readonly expiryOf: (entry: ReplacedEntry) => RestoredExpiry
  /** The counters that this batch changes, for its receipt. */
  counters: CounterKeys = { raised: null, lowered: null }
  readonly #isPaged: boolean
  readonly #findCounterObstacle: FindCounterObstacle

  /** @param isPaged - Allows the batch to take back a part of a transaction that is too large for it. */
  constructor(
    expiryOf: (entry: ReplacedEntry) => RestoredExpiry,
    isPaged: boolean,
    findCounterObstacle: FindCounterObstacle
  ) {
    this.expiryOf = expiryOf
    this.#isPaged = isPaged
    this.#findCounterObstacle = findCounterObstacle
  }

  /**
   * Decides the next older transaction, and adds its writes if they can be taken back.
   * @param limits - What the cluster has refused of this transaction so far.
   */
  decide(transaction: SelectedTransaction, limits: IndexLimits = {}): UndoDecision {
    const isInEffect = ({ write }: SelectedWrite): boolean => write.isInEffect
    const isNewest = ({ timeline, write }: SelectedWrite): boolean => this.#newestOf(timeline) === write
    const writes = transaction.writes.filter(isInEffect)
    const jobs = transaction.addedJobs.filter(job => job.every(isInEffect))
    const isPartial = writes.length < transaction.writes.length
    // A job that a worker has taken is no conflict. Otherwise nothing that has sent a mail could be taken back.
    const waitingJobs = jobs.filter(job => job.every(isNewest))
    const first = writes[0] ?? waitingJobs[0]?.[0]
    if (first === undefined)
      return { kind: isPartial || jobs.length < transaction.addedJobs.length ? 'alreadyUndone' : 'internal' }

    const keep = (reason: KeptTransaction['reason'], { timeline }: SelectedWrite): UndoDecision => {
      const cause = reason === 'conflict' && { changedAt: this.#newestOf(timeline)?.revision ?? timeline.changedAt }
      const refusal = reason === 'index' && { refusal: limits.refusal! }
      return {
        kind: 'kept',
        kept: { revision: transaction.revision, reason, key: timeline.key, ...cause, ...refusal, isPartial }
      }
    }
    const changed = writes.find(write => !isNewest(write))
    if (changed !== undefined) return keep('conflict', changed)
    const obstacle = this.#findCounterObstacle(transaction, write => this.#takesBack(write))
    if (obstacle !== null) return { kind: 'kept', kept: { revision: transaction.revision, ...obstacle, isPartial } }
    const withoutTtl = writes.find(({ previous }) => previous !== null && this.expiryOf(previous) === 'unknownTtl')
    if (withoutTtl !== undefined) return keep('unknownTtl', withoutTtl)
    if (limits.refusal !== undefined) return keep('index', first)
    const space = new TransactionSpace(limits.keysMax)
    const fittingJobs = waitingJobs.filter(job => space.take(job))
    const fitting = writes.filter(write => space.take([write]))
    const isWhole = fitting.length === writes.length && fittingJobs.length === waitingJobs.length
    if (!isWhole && !this.#isPaged) return keep('tooLarge', first)

    for (const write of [...fitting, ...fittingJobs.flat()]) this.oldest.set(write.timeline, write)
    const { raised, lowered } = transaction.counters
    this.counters = { raised: lowered ?? this.counters.raised, lowered: raised ?? this.counters.lowered }
    const untouchedJobs = transaction.otherJobs + jobs.length - waitingJobs.length
    return { kind: isWhole ? 'undone' : 'page', writes: fitting, removedJobs: fittingJobs.length, untouchedJobs }
  }

  #takesBack({ timeline, write }: FollowedWrite): boolean {
    const undone = this.oldest.get(timeline)
    return undone !== undefined && undone.write.revision <= write.revision
  }

  /** The newest write to a key that is in effect once the batch has been committed. */
  #newestOf(timeline: KeyTimeline): TimelineWrite | null {
    const undone = this.oldest.get(timeline)
    return undone === undefined ? timeline.newest : undone.write.replaced
  }
}
