// Turns the values, bounds and cursor of a query into a range of positions. A position is the term of an entry,
// followed by the key of its record without the namespace.

import { refuseInput } from '../../../base/errors.ts'
import { checkValueOf } from '../../../protocol/kv/indexes/definition.ts'
import { checkBound, type IndexBound, type IndexQuery } from '../../../protocol/kv/indexes/query.ts'
import { keyText } from '../../../protocol/kv/key-text.ts'
import type { DeclaredIndex } from './declared-index.ts'
import { type BoundedRange, boundedRangeOf } from './hidden-keys.ts'
import { type RuleField, toScalar } from './index-rule.ts'
import { afterAllTerms, encodePart, encodePartPrefix } from './term.ts'

/** Each part of the query can only narrow the range. @throws StrettoError BAD_REQUEST */
export function rangeOfQuery({ rule: { fields }, cursorPrefix }: DeclaredIndex, query: IndexQuery): BoundedRange {
  const { values, bounds, reverse } = query
  if (values.length + Math.min(1, bounds.length) > fields.length)
    refuseInput('the query names more fields than its index has')
  // Otherwise a record would be found once for each of its elements.
  const open = fields.slice(values.length).find(({ isInArray }) => isInArray)
  if (open !== undefined) refuseInput(`the query needs one value for '${open.name}', because that field is in an array`)
  for (const [at, value] of values.entries()) checkValueOf(fields[at]!, value, `the value of '${fields[at]!.name}'`)
  const prefix = values.map((value, at) => encodePart(toScalar(value), fields[at]!)).join('')
  let range = prefix === '' ? { from: '', to: afterAllTerms } : boundedRangeOf(prefix)
  for (const bound of bounds) range = narrowed(range, rangeOfBound(prefix, bound, fields[values.length]!))
  if (query.cursor === null) return range
  const last = keyText(query.cursor).slice(cursorPrefix.length)
  return narrowed(range, reverse ? { from: '', to: last } : { from: `${last}\0`, to: afterAllTerms })
}

function rangeOfBound(prefix: string, bound: IndexBound, field: RuleField): BoundedRange {
  const { relation } = bound
  const value = toScalar(bound.value)
  checkBound(bound, field)
  if (relation === 'startsWith') return boundedRangeOf(prefix + encodePartPrefix(value as string, field))
  const part = encodePart(value, field)
  const equal = boundedRangeOf(prefix + part)
  const sameType = boundedRangeOf(prefix + part[0]!)
  const isInclusive = relation === 'gte' || relation === 'lte'
  const isStart = (relation === 'gt' || relation === 'gte') !== field.isDescending
  if (isStart) return { from: isInclusive ? equal.from : equal.to, to: sameType.to }
  return { from: sameType.from, to: isInclusive ? equal.to : equal.from }
}

function narrowed(a: BoundedRange, b: BoundedRange): BoundedRange {
  const from = a.from > b.from ? a.from : b.from
  const to = a.to < b.to ? a.to : b.to
  return { from, to: to < from ? from : to }
}

export function rangeHas({ from, to }: BoundedRange, position: string): boolean {
  return position >= from && position < to
}
