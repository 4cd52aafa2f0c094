// What a definition of an index means, computed with `JSON.parse` and plain comparisons. Nothing in this directory
// shares code with `state/kv/indexes/`.
import { createHash } from 'node:crypto'
import { isBytes } from '../../../base/bytes.ts'
import { reservedKeyPattern } from '../../../protocol/kv/fields.ts'
import type { IndexBound } from '../../../protocol/kv/indexes/bounds.ts'
import type { FieldValue, IndexDefinition, IndexField } from '../../../protocol/kv/indexes/definition.ts'
import type { FieldChoice, RecordCondition } from '../../../protocol/kv/indexes/extension.ts'
import type { IndexQuery } from '../../../protocol/kv/indexes/query.ts'
import { latinTextOf } from '../../latin-text.ts'
import type { OracleEntry } from '../history.ts'
import { notModelled } from '../violation.ts'

/** A value as it is compared. A string has one character for each byte, and a long one ends with its hash. */
export type Scalar = null | boolean | number | string
/** The values of one entry, in the order of the fields. */
export type Tuple = readonly Scalar[]
export type ScannedRecord = Pick<OracleEntry, 'key' | 'value'>

export interface ScanMatch<R extends ScannedRecord = ScannedRecord> {
  readonly record: R
  readonly tuple: Tuple
}

export interface ScanQuery extends Pick<IndexQuery, 'values' | 'bounds' | 'reverse'> {
  readonly namespace: string
  /** The last match of the previous page. */
  readonly after?: ScanMatch | undefined
  /** The last match that the result may have. */
  readonly upTo?: ScanMatch | undefined
  readonly choices?: readonly FieldChoice[]
  readonly conditions?: readonly RecordCondition[]
}

export const keptStringBytes = 512
/** The results of `typeof` in the order of an index. Null is the only object. */
const typeOrder = ['object', 'boolean', 'number', 'string']

/** Answers the queries of one definition by looking at every record. */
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

  /** Returns all matches in the order of the query. A record has one for each distinct rest of its fitting tuples. */
  find<R extends ScannedRecord>(records: readonly R[], query: ScanQuery): ScanMatch<R>[] {
    const { namespace, values, bounds, reverse, after, upTo, choices = [], conditions = [] } = query
    const { fields } = this.definition
    const wanted = values.map((value, at) => {
      const { values: given = [value], needsAll = false } = choices.find(each => each.fieldNumber === at) ?? {}
      return { scalars: given.map(each => tupleScalarOf(each, fields[at]!)), needsAll }
    })
    const fits = (tuple: Tuple): boolean =>
      wanted.every(({ scalars }, at) => scalars.includes(tuple[at]!)) &&
      bounds.every(bound => isWithin(tuple[values.length]!, bound, fields[values.length]!))
    const hasAll = (same: readonly ScanMatch[]): boolean =>
      wanted.every(
        ({ scalars, needsAll }, at) => !needsAll || scalars.every(each => same.some(({ tuple }) => tuple[at] === each))
      )
    const compare = (a: ScanMatch, b: ScanMatch): number => (reverse ? -1 : 1) * this.#compare(a, b, values.length)
    return records
      .filter(
        ({ key, value }) =>
          this.namespaceOf(key) === namespace && conditions.every(each => this.#holds(each, value) === !each.isNegated)
      )
      .flatMap(record => {
        const fitting = this.tuplesOf(record.value)
          .filter(fits)
          .map(tuple => ({ record, tuple }))
        return fitting.filter(match => {
          const same = fitting.filter(other => compare(match, other) === 0)
          return same[0] === match && hasAll(same)
        })
      })
      .filter(
        match => (after === undefined || compare(after, match) < 0) && (upTo === undefined || compare(match, upTo) <= 0)
      )
      .sort(compare)
  }

  /** A condition holds if an index of its field alone would find the record. */
  #holds({ field, needsAll, values, bounds }: RecordCondition, value: string): boolean {
    const found = new IndexScan({ ...this.definition, fields: [field], conditions: [] }).tuplesOf(value).flat()
    if (values === null) return found.some(each => bounds.every(bound => isWithin(each, bound, field)))
    const isFound = (each: FieldValue): boolean => found.includes(tupleScalarOf(each, field))
    return needsAll ? values.every(isFound) : values.some(isFound)
  }

  /** Compares the fields from the number `first` on, and then the keys. */
  #compare(a: ScanMatch, b: ScanMatch, first: number): number {
    for (const [at, { isDescending }] of this.definition.fields.entries()) {
      const order = at < first ? 0 : compareScalars(a.tuple[at]!, b.tuple[at]!)
      if (order !== 0) return isDescending ? -order : order
    }
    return compareScalars(a.record.key, b.record.key)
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

export function compareScalars(a: Scalar, b: Scalar): number {
  if (a === b) return 0
  return typeOrder.indexOf(typeof a) - typeOrder.indexOf(typeof b) || (a! < b! ? -1 : 1)
}

function isWithin(value: Scalar, bound: IndexBound, field: IndexField): boolean {
  const limit = tupleScalarOf(bound.value, field)
  if (typeof value !== typeof limit) return false
  if (bound.relation === 'startsWith') return String(value).startsWith(String(limit))
  const order = compareScalars(value, limit)
  return { gt: order > 0, gte: order >= 0, lt: order < 0, lte: order <= 0 }[bound.relation]
}
