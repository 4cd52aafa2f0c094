// Reads the fields of an index in parsed JSON, by the rules of the nodes. Only nodes decide what an index contains. The
// client uses this to warn of a record that it reads differently, and to prove that a write keeps its unique values or
// its reference to a parent.
import { isBytes } from '../../base/bytes.ts'
import { decodeText } from '../../client/values/encoding.ts'
import type { FieldValue } from '../../protocol/kv/indexes/definition.ts'
import { parseInstant } from '../../protocol/kv/indexes/instant.ts'
import type { NamedField, ParsedIndex } from '../definition/parse-indexes.ts'

type Steps = NamedField['steps']

export function isJsonObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

/** Like an index, it accepts bytes that are not UTF-8. Returns null for invalid JSON, all of whose fields are null. */
export function parseRecord(value: Uint8Array): unknown {
  try {
    return JSON.parse(decodeText(value))
  } catch {
    return null
  }
}

/** Follows a path, through this element of its array. Returns undefined if it leads to nothing. */
export function storedAt(record: unknown, steps: Steps, element: number): unknown {
  let value = record
  for (const step of steps) {
    if (step === null) value = Array.isArray(value) ? value[element] : undefined
    else value = isJsonObject(value) && Object.hasOwn(value, step) ? value[step] : undefined
  }
  return value
}

/** Returns the length of the array on a path. Without an array, a record has one entry. */
export function elementCount(record: unknown, steps: Steps): number {
  const array = steps.includes(null) ? storedAt(record, steps.slice(0, steps.indexOf(null)), 0) : null
  return Array.isArray(array) ? array.length : 1
}

/** Two values are equal in a field exactly if their results are identical. */
export function comparable(value: unknown, { isDate, ignoresCase }: NamedField): unknown {
  if (typeof value !== 'string') return isDate || typeof value === 'object' ? null : (value ?? null)
  if (isDate) return parseInstant(value)
  return ignoresCase ? value.replaceAll(/[A-Z]+/g, letters => letters.toLowerCase()) : value
}

/** Returns the comparable value that the index has for a field of a record. */
export function indexedValue(record: unknown, field: NamedField, element = 0): unknown {
  if (!isJsonObject(record)) return null
  const value = storedAt(record, field.steps, element)
  return comparable(value === undefined ? plainValue(field.defaultValue) : value, field)
}

export function meetsConditions(record: unknown, { conditions }: ParsedIndex): boolean {
  return conditions.every(({ field, values }) =>
    values.some(value => comparable(plainValue(value), field) === indexedValue(record, field))
  )
}

/** Returns a text for each entry of the record that no other record may have. */
export function uniqueValuesOf(record: unknown, index: ParsedIndex): string[] {
  if (!meetsConditions(record, index)) return []
  const length = entryCount(record, index.fields)
  return Array.from({ length }, (_, element) => index.fields.map(field => indexedValue(record, field, element)))
    .filter(values => !values.includes(null))
    .map(values => JSON.stringify(values))
}

/** Whether a stored record has all of these results of `uniqueValuesOf`. */
export function hasUniqueValues(stored: Uint8Array, values: readonly string[], index: ParsedIndex): boolean {
  const held = new Set(uniqueValuesOf(parseRecord(stored), index))
  return values.every(each => held.has(each))
}

/** Whether an entry of the record has these values in the first fields of the index. */
export function hasFirstValues(record: unknown, values: readonly FieldValue[], { fields }: ParsedIndex): boolean {
  const hasValues = (element: number): boolean =>
    values.every(
      (value, at) => comparable(plainValue(value), fields[at]!) === indexedValue(record, fields[at]!, element)
    )
  return Array.from({ length: entryCount(record, fields) }, (_, element) => element).some(hasValues)
}

function entryCount(record: unknown, fields: readonly NamedField[]): number {
  return elementCount(record, fields.find(({ steps }) => steps.includes(null))?.steps ?? [])
}

/** Whether the nodes refuse the record once the index is declared, because a field of dates has another value. */
export function hasInvalidDate(record: unknown, index: ParsedIndex): boolean {
  const hasInvalid = (field: NamedField): boolean =>
    Array.from({ length: elementCount(record, field.steps) }, (_, at) => storedAt(record, field.steps, at)).some(
      value => value != null && comparable(value, field) === null
    )
  return meetsConditions(record, index) && index.fields.some(field => field.isDate && hasInvalid(field))
}

export function plainValue(value: FieldValue): null | boolean | number | string {
  return isBytes(value) ? decodeText(value) : value
}
