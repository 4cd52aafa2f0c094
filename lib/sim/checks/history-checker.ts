// Checks reads of earlier revisions: the entries, and the refusals of compacted and future revisions.
import type { StrettoError } from '../../base/errors/errors.ts'
import { compactedPattern } from '../../base/errors/parsed-texts.ts'
import { type FoundEntry, isSameEntry } from '../oracle/history.ts'
import type { OracleStore } from '../oracle/store.ts'
import { check } from '../oracle/violation.ts'

/** A read of one revision, and what was known when it was requested. */
export interface HistoryQuery {
  readonly revision: number
  /** The node has reached this revision. */
  readonly known: number
  /** The node has been found to compact the history below this revision. */
  readonly compactedRevision: number
  /** The client and its request, for messages. */
  readonly name: string
}

/** Compares reads of past revisions with the reference model. */
export class HistoryChecker {
  readonly #oracle: OracleStore
  readonly #compacted: () => number
  readonly #corrupt: () => boolean

  /**
   * @param compacted - The highest compaction revision of any node.
   * @param corrupt - A disk has changed data.
   */
  constructor(store: OracleStore, compacted: () => number, corrupt: () => boolean) {
    this.#oracle = store
    this.#compacted = compacted
    this.#corrupt = corrupt
  }

  /** Checks that the returned entries existed at that revision. @throws Violation */
  checkEntries(
    query: HistoryQuery,
    expected: readonly (FoundEntry | null)[],
    found: readonly (FoundEntry | null)[]
  ): void {
    this.#checkReadable(query)
    check(found.length === expected.length, 'IK1', () =>
      text(query, `gets ${found.length} entries instead of ${expected.length}`)
    )
    for (const [at, entry] of expected.entries()) {
      const other = found[at] ?? null
      const isSame = entry === null || other === null ? entry === other : isSameEntry(entry, other)
      check(isSame, 'IK1', () => text(query, `gets ${JSON.stringify(other)} instead of ${JSON.stringify(entry)}`))
    }
  }

  /** @throws Violation */
  checkCount(query: HistoryQuery, expected: number, count: number): void {
    this.#checkReadable(query)
    check(count === expected, 'IK1', () => text(query, `gets a count of ${count} keys instead of ${expected}`))
  }

  /** A refused revision must be compacted, and the error must say so, or be in the future. @throws Violation */
  checkError(query: HistoryQuery, { code, message }: StrettoError): void {
    const { revision, known } = query
    const compacted = this.#compacted()
    if (code === 'FUTURE_REVISION')
      check(revision > known, 'IK1', () => text(query, `fails as a future revision, and ${known} is known`))
    check(code !== 'CORRUPT' || this.#corrupt(), 'IK1', () =>
      text(query, `fails because of corruption, and there is none: ${message}`)
    )
    if (code !== 'COMPACTED' || this.#mayHaveLostValueAt(revision)) return
    check(revision < compacted, 'IK1', () =>
      text(query, `fails as compacted, and only revisions below ${compacted} are`)
    )
    const reported = Number(compactedPattern.exec(message)?.[1])
    check(revision < reported && reported <= compacted, 'IK1', () =>
      text(query, `fails with '${message}', and revisions below ${compacted} are compacted`)
    )
  }

  /** A replaced value is only in the log. If it is corrupt when the log is compacted, reads report it as compacted. */
  #mayHaveLostValueAt(revision: number): boolean {
    const { history } = this.#oracle
    const compacted = this.#compacted()
    if (revision < compacted || !this.#corrupt()) return false
    const entries = history.range('', null, revision)
    return entries.some(entry => entry.modRevision <= compacted && history.get(entry.key) !== entry)
  }

  #checkReadable(query: HistoryQuery): void {
    const { revision, compactedRevision } = query
    check(revision <= this.#oracle.revision, 'IK1', () => text(query, 'succeeds, and there is no such revision'))
    check(revision >= compactedRevision, 'IK1', () =>
      text(query, `succeeds, and revisions below ${compactedRevision} are compacted`)
    )
  }
}

function text({ name, revision }: HistoryQuery, what: string): string {
  return `${name} at revision ${revision} ${what}`
}
