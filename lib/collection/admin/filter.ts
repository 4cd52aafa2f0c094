// Reads the values and bounds that an operator has typed.
//
// The cluster does not know the types of fields, so the rule is fixed: a JSON number, boolean, null or string is that
// value, and any other text is a string. `stringReadings` lets a caller find out whether `5` may have meant `"5"`.
import { isBytes } from '../../base/bytes.ts'
import { quote } from '../../base/errors/message-text.ts'
import { UsageError } from '../../base/errors/usage-error.ts'
import { encodeText } from '../../client/values/encoding.ts'
import type { IndexBound } from '../../protocol/kv/indexes/bounds.ts'
import type { FieldValue, IndexDefinition } from '../../protocol/kv/indexes/definition.ts'
import type { IndexQuery } from '../../protocol/kv/indexes/query.ts'
import { fieldName, valueText } from './index-text.ts'

type Relation = IndexBound['relation']

/** A filter as it was typed. */
export interface TextFilter {
  /** The values of the first fields. */
  readonly values: readonly string[]
  /** The bounds of the next field. */
  readonly bounds: readonly { readonly relation: Relation; readonly text: string }[]
}

const relationSigns = { gt: '>', gte: '>=', lt: '<', lte: '<=', startsWith: 'starting with' } as const

/** @throws UsageError */
export function parseFilter({ values, bounds }: TextFilter): Pick<IndexQuery, 'values' | 'bounds'> {
  return {
    values: values.map(parseValue),
    bounds: bounds.map(({ relation, text }) => ({
      relation,
      value: parseValue(relation === 'startsWith' ? asString(text) : text)
    }))
  }
}

/** For example `status = "open" and priority >= 3`; empty without any filter. */
export function filterText({ fields }: IndexDefinition, filter: TextFilter): string {
  const { values, bounds } = parseFilter(filter)
  const term = (at: number, sign: string, value: FieldValue): string =>
    `${fieldName(fields[at]!)} ${sign} ${valueText(value)}`
  return [
    ...values.map((value, at) => term(at, '=', value)),
    ...bounds.map(({ relation, value }) => term(values.length, relationSigns[relation], value))
  ].join(' and ')
}

/** Returns each other filter that results if some of the numbers, booleans and nulls were meant as strings. */
export function stringReadings(filter: TextFilter): TextFilter[] {
  const readings = [filter]
  for (const [at, text] of filter.values.entries()) {
    if (asString(text) !== text)
      readings.push(...readings.map(each => ({ ...each, values: each.values.with(at, asString(text)) })))
  }
  // Bounds of different types match nothing, so they change together.
  if (parseFilter(filter).bounds.some(({ value }) => !isBytes(value))) {
    const bounds = filter.bounds.map(({ relation, text }) => ({ relation, text: asString(text) }))
    readings.push(...readings.map(each => ({ ...each, bounds })))
  }
  return readings.slice(1)
}

function asString(text: string): string {
  return isBytes(parseValue(text)) ? text : JSON.stringify(text)
}

function parseValue(text: string): FieldValue {
  let value: unknown = text
  try {
    value = JSON.parse(text)
  } catch {
    if (text.startsWith('"'))
      throw new UsageError(`${quote(text)} begins with a quotation mark, but is not a JSON string`)
  }
  if (value === null || typeof value === 'number' || typeof value === 'boolean') return value
  return encodeText(typeof value === 'string' ? value : text)
}
