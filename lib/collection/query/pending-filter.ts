// Rules out the writes of a transaction that cannot match a query, so that a loop of queries and writes does not send
// all its records again and again.
//
// Only the node decides what matches. This filter knows no paths: it rules a record out only if a value of the query
// occurs nowhere in it, in any letter case.
import { isBytes } from '../../base/bytes.ts'
import { decodeText } from '../../client/values/encoding.ts'
import type { FieldValue } from '../../protocol/kv/indexes/definition.ts'
import type { ParsedIndex } from '../definition/parse-indexes.ts'

const scalarPattern = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*|true|false/g
const scalarsByRecord = new WeakMap<Uint8Array, ReadonlySet<unknown> | null>()

/**
 * Returns the values that every matching record contains. A record can match null or a default by lacking a field, and
 * a date by another text.
 */
export function requiredScalars({ fields }: ParsedIndex, values: readonly FieldValue[]): unknown[] {
  return values
    .map(fold)
    .filter((value, at) => value !== null && !fields[at]!.isDate && value !== fold(fields[at]!.defaultValue))
}

export function mayMatch(record: Uint8Array, required: readonly unknown[]): boolean {
  let scalars = scalarsByRecord.get(record)
  if (scalars === undefined) scalarsByRecord.set(record, (scalars = scalarsOf(record)))
  return scalars === null || required.every(value => scalars.has(value))
}

/** Returns null if they cannot be read. */
function scalarsOf(record: Uint8Array): ReadonlySet<unknown> | null {
  try {
    return new Set(
      decodeText(record)
        .match(scalarPattern)
        ?.map(text => fold(JSON.parse(text)))
    )
  } catch {
    return null
  }
}

function fold(value: unknown): unknown {
  const scalar = isBytes(value) ? decodeText(value) : value
  return typeof scalar === 'string' ? scalar.toLowerCase().replace(/\p{Surrogate}/gu, '\ufffd') : scalar
}
