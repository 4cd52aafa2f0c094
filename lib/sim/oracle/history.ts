// The value of every key at every revision of a run. Never compacted.
import { partitionPoint } from '../../base/structures/binary-search.ts'

/** Keys and values as latin1 text: one character for each byte. */
export interface OracleEntry {
  readonly key: string
  readonly value: string
  readonly createRevision: number
  readonly modRevision: number
  readonly version: number
}

/** An entry as the cluster returns it; without its value if only keys were requested. */
export type FoundEntry = Omit<OracleEntry, 'value'> & { readonly value: string | null }

interface EntryVersion {
  readonly revision: number
  /** Null if the key was deleted at this revision. */
  readonly entry: OracleEntry | null
}

/** The complete history of the reference model. */
export class OracleHistory {
  /** The versions of each key, in the order of revisions. */
  readonly #versions = new Map<string, EntryVersion[]>()

  /** Records the entry of a key from this revision on, which must be its latest. */
  add(key: string, revision: number, entry: OracleEntry | null): void {
    const versions = this.#versions.get(key)
    if (versions === undefined) this.#versions.set(key, [{ revision, entry }])
    else versions.push({ revision, entry })
  }

  /** Null if the key did not exist. Default revision: the current one. */
  get(key: string, revision = Number.POSITIVE_INFINITY): OracleEntry | null {
    const versions = this.#versions.get(key) ?? []
    let at = versions.length - 1
    // The last change at or before this revision.
    if (revision < (versions[at]?.revision ?? 0))
      at = partitionPoint(versions.length, each => versions[each]!.revision <= revision) - 1
    return versions[at]?.entry ?? null
  }

  /** The entries of a range in key order. A null `to` means no upper end. */
  range(from: string, to: string | null, revision = Number.POSITIVE_INFINITY): OracleEntry[] {
    const found: OracleEntry[] = []
    for (const key of this.#versions.keys()) {
      if (key < from || (to !== null && key >= to)) continue
      const entry = this.get(key, revision)
      if (entry !== null) found.push(entry)
    }
    return found.sort((a, b) => (a.key < b.key ? -1 : 1))
  }
}

/** Whether an entry that the cluster has returned is the expected one. */
export function isSameEntry(expected: FoundEntry, found: FoundEntry): boolean {
  return (
    found.key === expected.key &&
    found.value === expected.value &&
    found.createRevision === expected.createRevision &&
    found.modRevision === expected.modRevision &&
    found.version === expected.version
  )
}
