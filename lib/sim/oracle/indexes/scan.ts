// What a definition of an index means, computed with `JSON.parse` and plain comparisons. Nothing in this directory
// shares code with `state/kv/indexes/`.
import { createHash } from 'node:crypto'
import { isBytes } from '../../../base/bytes.ts'
import { reservedKeyPattern } from '../../../protocol/kv/fields.ts'
import type { FieldValue, IndexDefinition, IndexField } from '../../../protocol/kv/indexes/definition.ts'
import { latinTextOf } from '../../latin-text.ts'
import type { OracleEntry } from '../history.ts'
import { notModelled } from '../violation.ts'

/** A value as it is compared. A string has one character for each byte, and a long one ends with its hash. */
export type Scalar = null | boolean | number | string
/** The values of one entry, in the order of the fields. */
export type Tuple = readonly Scalar[]
export type ScannedRecord = Pick<OracleEntry, 'key' | 'value'>

export const keptStringBytes = 512

/** Finds the values that one definition indexes in a record. */
export class IndexScan {
  readonly definition: IndexDefinition
  readonly #keys: RegExp

  constructor(definition: IndexDefinition) {
    const fields = [...definition.fields, ...definition.conditions.map(({ field }) => field)]
    if (fields.some(({ isDate }) => isDate)) notModelled('fields of dates')
    if (definition.excludesNested) notModelled('indexes that exclude nested keys')
    this.definition = definition
    this.#keys = new RegExp(`^(${sourceOf(definition.namespacePattern)})${sourceOf(definition.keyPattern)}`)
  }

  /** Returns null if the key is not a record. */
  namespaceOf(key: string): string | null {
    return reservedKeyPattern.test(key) ? null : (this.#keys.exec(key)?.[1] ?? null)
  }

  /** Returns one tuple for each element of the array, including equal ones. */
  tuplesOf(value: string): Tuple[] {
    const { fields, conditions } = this.definition
    const record = parseObject(value)
    const read = (field: IndexField, element = 0): Scalar => {
      if (record === null) return null
      const found = follow(record, field.path, element)
      if (found === undefined) return tupleScalarOf(field.defaultValue, field)
      if (typeof found === 'string') return tupleScalarOf(bytesOf(found), field)
      return typeof found === 'object' ? null : (found as boolean | number)
    }
    if (!conditions.every(({ field, values }) => values.some(each => tupleScalarOf(each, field) === read(field))))
      return []
    const path = fields.find(field => field.path.includes(null))?.path
    const array = path && follow(record, path.slice(0, path.indexOf(null)), 0)
    const length = Array.isArray(array) ? array.length : 1
    return Array.from({ length }, (_, element) => fields.map(field => read(field, element)))
  }
}

function sourceOf(pattern: readonly Uint8Array[]): string {
  return pattern.map(part => Buffer.from(part).toString('hex').replaceAll(/../g, '\\x$&')).join('[^/]*')
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

function parseObject(value: string): object | null {
  try {
    const parsed: unknown = JSON.parse(Buffer.from(value, 'latin1').toString())
    return isObject(parsed) ? parsed : null
  } catch {
    return null
  }
}

/** Returns undefined if the path leads to nothing. */
function follow(record: unknown, path: IndexField['path'], element: number): unknown {
  return path.reduce((value, step): unknown => {
    if (step === null) return Array.isArray(value) ? value[element] : undefined
    const name = Buffer.from(step).toString()
    return isObject(value) && Object.hasOwn(value, name) ? value[name] : undefined
  }, record)
}

/** Invalid UTF-8 and lone surrogates both end as the replacement character, so their stored bytes are unknown here. */
function bytesOf(text: string): Uint8Array {
  const bytes = Buffer.from(text)
  return bytes.includes('\ufffd') ? notModelled('strings that are not valid Unicode') : bytes
}

export function tupleScalarOf(value: FieldValue, { ignoresCase }: IndexField): Scalar {
  if (!isBytes(value)) return value
  const bytes = ignoresCase ? value.map(byte => (byte >= 0x41 && byte <= 0x5a ? byte + 0x20 : byte)) : value
  if (bytes.length < keptStringBytes) return latinTextOf(bytes)
  return latinTextOf(bytes.subarray(0, keptStringBytes)) + latinTextOf(createHash('sha256').update(bytes).digest())
}
