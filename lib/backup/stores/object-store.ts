// The store of a continuous backup: named objects that are written whole, in a bucket or a directory.

export interface ListRange {
  /** Only names that sort after this one are listed. */
  readonly after?: string
  /** At most this many names are listed. */
  readonly limit?: number
  /** Also lists what running and interrupted uploads have written so far. Only a directory has such files. */
  readonly includesUnfinished?: boolean
}

/** The file of an unfinished upload has the name of its object, a hyphen, a random number and this suffix. */
export const unfinishedSuffix = '.part'

/**
 * A call rejects if the store fails, and every call may be retried. A listing never silently leaves out names. Names
 * consist of letters, digits, `-`, `.` and `/`.
 *
 * A store may repeat a request that has no answer yet, and cannot cancel the earlier one. So a write may take effect
 * several times, and also after its call has settled.
 */
export interface ObjectStore {
  /** The location of the store, as the operator has written it. */
  readonly url: string
  /**
   * Creates or replaces the object. `isOnce`: the request takes effect at most once, and has done so if the call
   * resolves. After a rejection it may still arrive.
   */
  put(name: string, bytes: Uint8Array, isOnce?: boolean): Promise<void>
  /**
   * Creates the object unless it exists, so that only one of several callers succeeds. Resolves with false if it
   * existed. That may be the caller's own object, if an answer was lost: read it to see whose it is.
   */
  create(name: string, bytes: Uint8Array): Promise<boolean>
  /** Null if there is no such object. */
  get(name: string): Promise<Uint8Array | null>
  /** The names that begin with `prefix`, in order. */
  list(prefix: string, range?: ListRange): Promise<string[]>
  /**
   * The names of the directories directly below `prefix`, which is empty or ends with `/`. A directory may be empty.
   */
  directories(prefix: string): Promise<string[]>
  /** Does nothing if there is no such object. */
  remove(name: string): Promise<void>
  /** Whether the store says that it keeps versions of removed objects. It may create and remove `probe` to find out. */
  keepsVersions(probe: string): Promise<boolean>
}
