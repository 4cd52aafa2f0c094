// The changes of the store, grouped by revision: what watches receive and what a scan of the history returns.
import type { Done } from '../../../base/env.ts'
import type { LeaseId } from '../../../protocol/kv/fields.ts'

/** The entry that a change replaced. */
export interface PreviousEntry {
  readonly value: Uint8Array
  readonly createRevision: number
  readonly modRevision: number
  readonly version: number
  readonly leaseId: LeaseId
}

/** The change of one key at one revision. */
export interface KeyChange {
  /** The key as latin1 text. */
  readonly key: string
  readonly deleted: boolean
  /** Null for a deletion. It may be a view into a block: do not write to it. */
  readonly value: Uint8Array | null
  /** This and the next two are 0 for a deletion. */
  readonly createRevision: number
  readonly version: number
  readonly leaseId: LeaseId
  /**
   * Null if there was no entry or it was not requested. Undefined if this revision's previous entries exceed the limit.
   */
  readonly previous: PreviousEntry | null | undefined
}

/** The cause of a change: a client's `command`, or a lease that has `expired`. */
export type ChangeCause = 'command' | 'expired'

export interface Revision {
  readonly revision: number
  readonly cause: ChangeCause
  /** The requested changes of this revision, at least one: a revision is never split. */
  readonly changes: readonly KeyChange[]
}

export interface ChangesQuery {
  /** Changes after this revision. COMPACTED if it is below the compaction revision. */
  readonly after: number
  /**
   * Allows an `after` of one less than the compaction revision, as long as the log has the changes of that revision.
   * Use it without `previous` and `onlyKey`, which need versions that are compacted.
   */
  readonly includesCompacted?: boolean
  /** Up to this revision, inclusive: at most the current one. */
  readonly upTo: number
  readonly wants: (key: string) => boolean
  /** If only one key is wanted: the log is read only where this key has changed. */
  readonly onlyKey?: string | null
  /** Each change includes the previous entry. */
  readonly previous: boolean
  /** Limit for the values of all previous entries in one page. */
  readonly previousBytesMax: number
}

export interface ChangesPage {
  readonly each: readonly Revision[]
  /** All revisions up to this one have been searched. */
  readonly upTo: number
  /** No page follows. */
  readonly last: boolean
}

/** Reads past changes page by page. Between two calls of `next` it holds only its position. */
export interface ChangeCursor {
  /**
   * Returns the next revisions, about `bytesMax` bytes and at least one revision if one is left; a page that is not the
   * last may be empty. One call at a time; `done` is never called synchronously. COMPACTED if the next revisions have
   * been compacted in the meantime. After an error every further call fails.
   */
  next(bytesMax: number, done: Done<ChangesPage>): void
  close(): void
}
