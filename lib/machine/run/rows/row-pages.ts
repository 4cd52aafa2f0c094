// The lists and pages that functions read from tables and indexes.
//
// A cursor is the base64url of a checksum and of the position of the last row. So it survives JSON, the deletion of
// that row and a rebuild of its index. It can only narrow the selection with which it is passed.
import { parseCount } from '../../../base/arguments.ts'
import { crc32 } from '../../../base/checksum/crc32.ts'
import { refuseInput } from '../../../base/errors/errors.ts'
import type { RowKey } from '../../definition.ts'
import type { PageOfRows, RowPaging } from '../../index-types.ts'
import { commonRange, rangeAfter, type StoredRange } from './keys.ts'
import type { StoredRow, StoredRows } from './stored-rows.ts'

export type DecodedRow = { key: RowKey; value: unknown }

/** The selected rows of a table, or entries of an index. A position is a stored key without `prefix`. */
export interface SelectedRows {
  /** The name of the table, or the definition of the index. A cursor is valid only for it. */
  readonly owner: string
  readonly source: StoredRows
  readonly prefix: string
  readonly positions: StoredRange
  /** Rows are decoded during the scan, so that a full heap also ends the scan. */
  readonly decode: (stored: StoredRow) => DecodedRow
}

const unlimitedRowsMax = 10_000
const checksumBytes = 4
/** No position needs a longer cursor, and the storage refuses much longer keys. */
const cursorLengthMax = 32_768

export function scanSelected({ source, prefix, positions }: SelectedRows, reverse = false): Iterable<StoredRow> {
  return source.scan({ from: prefix + positions.from, to: prefix + positions.to }, reverse)
}

/** @param handle - How the application names the table or index. */
export function listSelected(handle: string, selected: SelectedRows, limit?: number, reverse?: boolean): DecodedRow[] {
  const rowsMax = limit === Infinity ? limit : parseCount(limit ?? unlimitedRowsMax + 1, 'limit', 0)
  const rows: DecodedRow[] = []
  if (rowsMax === 0) return rows
  for (const stored of scanSelected(selected, reverse)) {
    rows.push(selected.decode(stored))
    if (rows.length === rowsMax) break
  }
  if (rows.length <= (limit ?? unlimitedRowsMax)) return rows
  throw new RangeError(`${handle}.list has found more than ${unlimitedRowsMax} rows: give it a limit`)
}

/** @param fixed - The beginning that `where` gives all positions. A cursor without it belongs to another list. */
export function pageSelected(selected: SelectedRows, paging: RowPaging, fixed = ''): PageOfRows<unknown, RowKey> {
  const { owner, prefix, positions, decode } = selected
  const [limit, cursor, reverse] = [parseCount(paging.limit, 'limit', 1), paging.cursor ?? '', paging.reverse ?? false]
  const rest = cursor === '' ? positions : commonRange(positions, rangeAfter(positionIn(cursor, owner, fixed), reverse))
  const entries: DecodedRow[] = []
  let last = ''
  for (const stored of scanSelected({ ...selected, positions: rest }, reverse)) {
    if (entries.length === limit) return { entries, cursor: cursorAt(last.slice(prefix.length), owner) }
    entries.push(decode(stored))
    last = stored.key
  }
  return { entries, cursor: null }
}

function cursorAt(position: string, owner: string): string {
  const bytes = Buffer.from('\0'.repeat(checksumBytes) + position, 'latin1')
  bytes.writeUInt32BE(crc32(bytes.subarray(checksumBytes), crc32(Buffer.from(owner))))
  return bytes.toString('base64url')
}

function positionIn(cursor: unknown, owner: string, fixed: string): string {
  const isText = typeof cursor === 'string' && cursor.length <= cursorLengthMax
  const position = isText ? Buffer.from(cursor, 'base64url').toString('latin1', checksumBytes) : ''
  if (cursor !== cursorAt(position, owner))
    refuseInput('the cursor is malformed, or belongs to another table or index', { reason: 'bad-cursor' })
  if (position.startsWith(fixed)) return position
  refuseInput('the cursor belongs to another `where`: begin again without a cursor', { reason: 'bad-cursor' })
}
