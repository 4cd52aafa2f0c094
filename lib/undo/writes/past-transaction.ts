// A committed transaction with the entries that it replaced, as the history and the continuous backup both supply it.
import type { EarlierEntry } from '../../backup/restore/past-entries.ts'
import type { LeaseId } from '../../protocol/kv/fields.ts'

export type ReplacedEntry = Omit<EarlierEntry, 'key'>

export interface PastChange {
  /** The key, with one character for each byte. */
  readonly key: string
  /** Null for a deletion. */
  readonly value: Uint8Array | null
  readonly leaseId: LeaseId
  /** Null if the key did not exist. A source may also give null after the last revision that can be selected. */
  readonly previous: ReplacedEntry | null
}

/** All changes of one revision. A single put or deletion counts as a transaction too. */
export interface PastTransaction {
  readonly revision: number
  /** True if no client has made the changes: the cluster has deleted the keys of expired leases. */
  readonly isExpiry: boolean
  readonly changes: readonly PastChange[]
}

export type TakeTransaction = (transaction: PastTransaction) => void

/** Selects the transactions of a span of revisions that have changed at least one key of a range. */
export interface UndoSelection {
  /** The bounds of the range have one character for each byte. `to` is exclusive, and null for no end. */
  readonly from: string
  readonly to: string | null
  /** The last revision before the span. */
  readonly after: number
  /** The last revision of the span. */
  readonly until: number
  /** True if the user has named no end, so that `until` is the revision at which the run began. */
  readonly isOpenEnded: boolean
}
