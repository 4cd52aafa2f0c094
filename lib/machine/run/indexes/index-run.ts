// The indexes in one run of a function.
//
// The rule: an index answers as a sorted scan of its table would, or the whole call fails with `index-building`, even
// if the function catches that error. `#ready` decides which. Every write moves the entries of all stored indexes of
// its table. Uniqueness is not stored: it is a rule of the running release, which is checked at the end of the run.
import { parseCount, rejectUnknownOptions } from '../../../base/arguments.ts'
import { type ErrorDetails, refuseInput, StrettoError } from '../../../base/errors/errors.ts'
import type { MsgpackValue } from '../../../protocol/msgpack.ts'
import type { RowKey } from '../../definition.ts'
import type { PageOfRows, RowPaging } from '../../index-types.ts'
import type { StoredRange } from '../rows/keys.ts'
import type { PendingRows } from '../rows/pending-rows.ts'
import { type DecodedRow, listSelected, pageSelected, type SelectedRows, scanSelected } from '../rows/row-pages.ts'
import { firstRows, type StoredRow, type StoredRows } from '../rows/stored-rows.ts'
import type { ReleaseIndex } from './declared-indexes.ts'
import { beginningWith, type RowIndexSelection } from './index-shape.ts'
import { entriesPrefix, entryValueFor, readValidIndex, rowKeyOfEntry, type StoredIndex } from './stored-indexes.ts'

interface IndexRunParts {
  readonly source: StoredRows
  /** The rows that a rule writes; null in a query. */
  readonly pending: PendingRows | null
  /** Reads a row by the stored prefix of its table and its encoded key. */
  readonly readRow: (table: string, key: string) => DecodedRow
  /** Throws the error, and fails the run even if the function catches it. */
  readonly abort: (error: Error) => never
}

/** A change of a row. Undefined stands for no row. */
interface RowWrite {
  readonly table: string
  readonly key: string
  readonly before: MsgpackValue | undefined
  readonly after: MsgpackValue | undefined
  /** The indexes that the running release declares for the table. */
  readonly declared: readonly ReleaseIndex[]
}

/** `get` has found several rows, which a release without the unique index has stored. */
export class StoredDuplicatesError extends StrettoError {}

/** Reads the indexes for a function, and maintains them for a rule. */
export class IndexRun {
  readonly #parts: IndexRunParts
  /** For each written row that has a unique index, its change since the beginning of the run. */
  #uniqueWrites: Map<string, RowWrite> | undefined

  constructor(parts: IndexRunParts) {
    this.#parts = parts
  }

  get(index: ReleaseIndex, where: Readonly<Record<string, unknown>>): DecodedRow | undefined {
    const { name, shape } = index
    if (!index.isUnique) throw new TypeError(`${name} has no \`get\`, because it is not unique: use \`list\``)
    if (shape.fieldNames.some(field => (where?.[field] ?? null) === null))
      refuseInput(`${name}.get needs values for { ${shape.fieldNames.join(', ')} }`, { reason: 'invalid-input' })
    const selected = this.#select(index, shape.positionsOf({ where }))
    const [first, second] = firstRows(scanSelected(selected), 2)
    if (second === undefined) return first && selected.decode(first)
    const text = `several rows have the same values in ${name}: find them with \`stretto machine check-index\``
    throw new StoredDuplicatesError('BAD_REQUEST', text, detailsOfDuplicate(index))
  }

  list(index: ReleaseIndex, query: RowIndexSelection & Partial<Omit<RowPaging, 'cursor'>> = {}): DecodedRow[] {
    rejectUnknownOptions(query, ['where', 'bounds', 'reverse', 'limit'])
    return listSelected(index.name, this.#select(index, index.shape.positionsOf(query)), query.limit, query.reverse)
  }

  page(index: ReleaseIndex, query: RowIndexSelection & RowPaging): PageOfRows<unknown, RowKey> {
    rejectUnknownOptions(query, ['where', 'bounds', 'reverse', 'limit', 'cursor'])
    const fixed = index.shape.positionsOf({ ...query, bounds: {} }).from
    return pageSelected(this.#select(index, index.shape.positionsOf(query)), query, fixed)
  }

  count(index: ReleaseIndex, query: RowIndexSelection & { readonly limit?: number } = {}): number {
    rejectUnknownOptions(query, ['where', 'bounds', 'limit'])
    const { limit = Infinity } = query
    const countMax = limit === Infinity ? limit : parseCount(limit, 'limit', 0)
    let count = 0
    for (const _ of scanSelected(this.#select(index, index.shape.positionsOf(query)))) {
      if (count === countMax) break
      count++
    }
    return count
  }

  /** Moves the entries of a row that is about to change. A refused value changes nothing, so a rule may go on. */
  onWrite(write: RowWrite): void {
    const { table, key, before, after, declared } = write
    const pending = this.#parts.pending!
    for (const { name, shape } of declared) {
      const field = after === undefined ? undefined : shape.fieldWithNewContainer(key, before, after)
      if (field !== undefined) throw new TypeError(`${name} cannot sort by an array or an object in the field ${field}`)
    }
    for (const { shape, prefix } of pending.indexes.maintainedFor(table)) {
      const from = before === undefined ? null : shape.partsOf(key, before)
      const to = after === undefined ? null : shape.partsOf(key, after)
      if (from === to) continue
      if (from !== null) pending.put(prefix + from + key, null)
      if (to !== null) pending.put(prefix + to + key, entryValueFor(key))
    }
    if (!declared.some(({ isUnique }) => isUnique)) return
    this.#uniqueWrites ??= new Map()
    const earlier = this.#uniqueWrites.get(table + key)
    this.#uniqueWrites.set(table + key, earlier === undefined ? write : { ...earlier, after })
  }

  /** Uniqueness is checked at the end of a rule, which can thus swap values. */
  checkUnique(): void {
    for (const write of this.#uniqueWrites?.values() ?? []) {
      const index = write.declared.find(each => each.isUnique && this.#isNewDuplicate(each, write))
      if (index !== undefined)
        refuseInput(`another row has the same values in ${index.name}`, detailsOfDuplicate(index))
    }
  }

  /** An older duplicate may keep its values, so that its other fields can still be changed. */
  #isNewDuplicate(index: ReleaseIndex, { key, before, after }: RowWrite): boolean {
    const { shape } = index
    if (after === undefined || shape.hasNull(key, after)) return false
    const parts = shape.partsOf(key, after)
    if (before !== undefined && parts === shape.partsOf(key, before)) return false
    return firstRows(scanSelected(this.#select(index, beginningWith(parts))), 2).length > 1
  }

  #select(index: ReleaseIndex, positions: StoredRange): SelectedRows {
    const { source, readRow } = this.#parts
    const decode = (entry: StoredRow): DecodedRow => readRow(index.shape.table, rowKeyOfEntry(entry))
    return { owner: index.definition, source, prefix: entriesPrefix(this.#ready(index)), positions, decode }
  }

  #ready({ name, definition }: ReleaseIndex): StoredIndex {
    const { source, pending, abort } = this.#parts
    const stored = pending === null ? readValidIndex(source, definition) : pending.indexes.get(definition)
    if (stored?.state === 'ready') return stored
    const progress = stored?.awaitsSpace ? 'cannot be built until more disk space is free' : 'is still being built'
    const why = stored === undefined ? 'waits for a leader that builds it' : progress
    const text = `the index ${name} ${why}: try again later, or see \`stretto machine indexes\``
    return abort(new StrettoError('UNAVAILABLE', text, { fate: 'not-applied', reason: 'index-building' }))
  }
}

function detailsOfDuplicate({ shape }: ReleaseIndex): ErrorDetails {
  return { fate: 'not-applied', reason: 'not-unique', fields: shape.fieldNames }
}
