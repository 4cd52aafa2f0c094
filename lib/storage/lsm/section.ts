// A part of the key space, and the tables that a merge reads there.
import type { PackedRows } from './batch.ts'

export interface MergeSection {
  readonly from: Uint8Array | null
  /** Exclusive; null: up to the last key. */
  readonly to: Uint8Array | null
  /** Newest first. */
  readonly tables: readonly number[]
  /** Rows that are older than those of the tables; absent for none. */
  readonly rows?: PackedRows
}

/** Keys whose rows cannot all be read. */
export interface CorruptRange {
  readonly from: Uint8Array
  /** Exclusive; null: up to the last key. */
  readonly to: Uint8Array | null
  /** The newest table that is corrupt here: newer ones hold all changes since it was written. */
  readonly table: number
  readonly message: string
  /** The disk has refused to read a part of them, perhaps only for a moment. */
  readonly unread?: boolean
}

/** A corrupt range with all its rows as they were at some moment since its table was written. */
export interface Replacement extends CorruptRange {
  readonly rows: PackedRows
}

const start = new Uint8Array(0)

/** What a merge reads in place of the section, so that it passes the corrupt blocks. */
export function sectionsWith(section: MergeSection, replacements: readonly Replacement[]): readonly MergeSection[] {
  const sections: MergeSection[] = []
  let from = section.from ?? start
  let ended = false
  for (const { from: first, to, table, rows } of replacements) {
    if (Buffer.compare(from, first) < 0) sections.push({ ...section, from, to: first })
    const depth = section.tables.indexOf(table)
    // A table that is gone has been merged, so it could be read.
    if (depth < 0) sections.push({ ...section, from: first, to })
    else sections.push({ from: first, to, tables: section.tables.slice(0, depth), rows })
    ended = to === null || (section.to !== null && Buffer.compare(to, section.to) >= 0)
    from = to ?? start
  }
  return ended ? sections : [...sections, { ...section, from }]
}

/** Joins ranges that overlap. `tables`: newest first. */
export function joinRanges(ranges: readonly CorruptRange[], tables: readonly number[]): readonly CorruptRange[] {
  const joined: CorruptRange[] = []
  for (const range of ranges.toSorted((a, b) => Buffer.compare(a.from, b.from))) {
    const before = joined.at(-1)
    if (before === undefined || (before.to !== null && Buffer.compare(before.to, range.from) <= 0)) {
      joined.push(range)
      continue
    }
    const newest = tables.indexOf(range.table) < tables.indexOf(before.table) ? range : before
    const unread = before.unread === true || range.unread === true
    joined.splice(-1, 1, { ...newest, from: before.from, to: laterEnd(before.to, range.to), unread })
  }
  return joined
}

/** True if a key is in the range and in the part from `from` up to but not including `to`. */
export function overlaps(range: CorruptRange, from: Uint8Array, to: Uint8Array | null): boolean {
  return (
    (to === null || Buffer.compare(range.from, to) < 0) && (range.to === null || Buffer.compare(range.to, from) > 0)
  )
}

function laterEnd(a: Uint8Array | null, b: Uint8Array | null): Uint8Array | null {
  if (a === null || b === null) return null
  return Buffer.compare(a, b) < 0 ? b : a
}
