// Compares an index with its records, in parts of a few milliseconds.
//
// The first parts look up the keys that each record should have, and the later ones the record of each hidden key.
// A record and its entries change together, so each part can read the current state, and writes need not stop.
import { refuseInput } from '../../../base/errors.ts'
import type { IndexCheckPage, IndexCheckQuery, IndexFinding } from '../../../protocol/kv/indexes/inspection.ts'
import { keyBytes, keyText } from '../../../protocol/kv/key-text.ts'
import type { StateTable } from '../table/state-table.ts'
import { unlessDeleted, type Version } from '../table/version.ts'
import type { DeclaredIndex } from './declared-index.ts'
import { boundedRangeOf, decodeHolderCount, hiddenHeaderBytes, hiddenKind, kindOfHidden } from './hidden-keys.ts'
import { noEntries, type RecordEntries } from './index-rule.ts'
import { workOfVisit } from './index-step.ts'
import { JsonDocument } from './json-document.ts'
import { rangeHas } from './query-range.ts'
import { visitPresent } from './visit-present.ts'

const pageWork = 2_048
const namedDuplicatesMax = 100

/** @throws StrettoError BAD_REQUEST, CORRUPT */
export function checkIndex(table: StateTable, { id, position, checksDates = false }: IndexCheckQuery): IndexCheckPage {
  const index = table.indexes.withId(id) ?? refuseInput(`there is no index ${id}`)
  if (index.position !== null) refuseInput(`${index.label} cannot be checked before its build has ended`)
  return new IndexCheck(table, index, checksDates).page(position === null ? index.recordRange.from : keyText(position))
}

class IndexCheck {
  readonly #table: StateTable
  readonly #index: DeclaredIndex
  readonly #checksDates: boolean
  readonly #findings: IndexFinding[] = []
  #work = 0

  constructor(table: StateTable, index: DeclaredIndex, checksDates: boolean) {
    this.#table = table
    this.#index = index
    this.#checksDates = checksDates
  }

  page(from: string): IndexCheckPage {
    const { recordRange, hiddenRange } = this.#index
    const isOfRecords = rangeHas(recordRange, from)
    if (!isOfRecords && !rangeHas(hiddenRange, from)) refuseInput('the position does not belong to this index')
    let next = isOfRecords ? hiddenRange.from : null
    let checkedKeys = 0
    visitPresent(this.#table, { from, to: (isOfRecords ? recordRange : hiddenRange).to }, {}, version => {
      if (this.#work >= pageWork) {
        next = version.key
        return false
      }
      checkedKeys++
      this.#work += workOfVisit(version, 0)
      if (isOfRecords) this.#checkRecord(version)
      else this.#checkHiddenKey(version)
      return true
    })
    return { position: next === null ? null : keyBytes(next), checkedKeys, findings: this.#findings }
  }

  #checkRecord(record: Version): void {
    if (this.#index.rule.namespaceOf(record.key) === null) return
    const expected = this.#index.hiddenKeysOf(record.key, this.#entriesOf(record))
    if (expected.some(key => this.#get(key) === null)) this.#report('missing', [record.key])
    if (this.#checksDates) this.#checkDates(record)
  }

  #checkDates({ key, value }: Version): void {
    const { rule } = this.#index
    const record = new JsonDocument(keyText(value))
    const invalid = rule.findInvalidDate(record)
    if (invalid) this.#findings.push({ kind: 'invalid-date', keys: [keyBytes(key)], field: invalid.name })
    const unsortable = rule.findUnsortableTime(record)
    if (unsortable) this.#findings.push({ kind: 'unsortable-time', keys: [keyBytes(key)], field: unsortable.name })
  }

  #checkHiddenKey({ key, value }: Version): void {
    const { rule } = this.#index
    const text = rule.namespacePrefix + key.slice(hiddenHeaderBytes)
    const namespace = rule.leadingNamespace(text)!
    const rest = text.slice(namespace.length)
    const kind = kindOfHidden(key)
    if (kind === hiddenKind.uniqueTerm) return this.#checkUniqueTerm(namespace, rest, decodeHolderCount(value))
    if (kind === hiddenKind.oversized)
      return this.#report(this.#entriesOf(this.#get(text)).isOversized ? 'oversized' : 'stale', [text])
    const recordKey = this.#index.recordKeyAt(namespace, rest)
    const term = rest.slice(0, text.length - recordKey.length)
    if (!this.#entriesOf(this.#get(recordKey)).terms.has(term)) this.#report('stale', [recordKey])
  }

  #checkUniqueTerm(namespace: string, term: string, holders: number): void {
    const prefix = this.#index.prefixOf(hiddenKind.entry, namespace) + term
    const keys: string[] = []
    visitPresent(this.#table, boundedRangeOf(prefix), {}, entry => {
      this.#work += workOfVisit(entry, 1)
      return keys.push(namespace + entry.key.slice(prefix.length)) < namedDuplicatesMax
    })
    if (keys.length !== Math.min(holders, namedDuplicatesMax)) this.#report('stale', keys)
    else if (holders > 1) this.#report('duplicate', keys)
  }

  #entriesOf(record: Version | null): RecordEntries {
    if (record === null) return noEntries
    const entries = this.#index.rule.entriesOf(record.key, new JsonDocument(keyText(record.value)))
    this.#work += workOfVisit(record, entries.terms.size)
    return entries
  }

  #get(key: string): Version | null {
    return unlessDeleted(this.#table.get(key))
  }

  #report(kind: IndexFinding['kind'], keys: readonly string[]): void {
    this.#findings.push({ kind, keys: keys.map(keyBytes) })
  }
}
