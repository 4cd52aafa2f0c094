// Turns the values, bounds and cursors of a query into ranges of entries.
//
// The position of an entry is its term, followed by the key of its record without the namespace. A query with choices
// has one range for each combination of its values. It splits each position into a head, which is these values, and a
// sort key, which is the rest. Any other query has one range and an empty head. A result is in the order of its sort
// keys, and a cursor holds a sort key. So the cursor of a query with choices stays valid when the choices change.

import { endOfTextPrefix } from '../../../base/bytes.ts'
import { refuseInput } from '../../../base/errors/errors.ts'
import { checkBound, type IndexBound, malformedQueryText } from '../../../protocol/kv/indexes/bounds.ts'
import { checkValueOf, type FieldValue } from '../../../protocol/kv/indexes/definition.ts'
import { type FieldChoice, noExtension } from '../../../protocol/kv/indexes/extension.ts'
import type { IndexQuery } from '../../../protocol/kv/indexes/query.ts'
import { keyBytes, keyText } from '../../../protocol/kv/key-text.ts'
import type { DeclaredIndex } from './declared-index.ts'
import { type BoundedRange, boundedRangeOf } from './hidden-keys.ts'
import { type RuleField, toScalar } from './index-rule.ts'
import { afterAllTerms, encodePart, encodePartPrefix, endOfTerm } from './term.ts'

/** A sort key can be the key of a record alone, which may begin with any byte. This character is above all bytes. */
const afterAllSortKeys = '\u0100'

/** The entries that a query selects. Each part of the query can only narrow them. */
export class QueryRanges {
  /** A sort key matches if each of these lists has a head under which it exists. Only `allOf` gives several lists. */
  readonly headLists: readonly (readonly string[])[]
  /** The number of fields in a head. */
  readonly headFields: number
  /** The values of the query, as far as they are not in the head. All sort keys begin with them. */
  readonly sharedPrefix: string
  /** The sort keys of all pages. */
  readonly whole: BoundedRange
  /** Whether a record can have the same sort key under several heads, so that the ranges must be merged to count it. */
  readonly mayRepeat: boolean
  readonly #fields: readonly RuleField[]
  readonly #sortFields: readonly RuleField[]
  readonly #cursorPrefix: string
  #listsByHead: ReadonlyMap<string, number> | undefined

  /** @throws StrettoError BAD_REQUEST */
  constructor({ rule: { fields }, cursorPrefix }: DeclaredIndex, query: IndexQuery) {
    const { values, bounds, extension: { choices } = noExtension } = query
    checkFields(fields, query)
    const isMerged = choices.length > 0
    this.headLists = isMerged ? headListsOf(fields, values, choices) : [['']]
    this.headFields = isMerged ? values.length : 0
    this.sharedPrefix = isMerged ? '' : values.map((value, at) => partOfValue(value, fields[at]!)).join('')
    this.mayRepeat = choices.some(({ fieldNumber }) => fields[fieldNumber]!.isInArray)
    this.#fields = fields
    this.#sortFields = fields.slice(this.headFields)
    this.#cursorPrefix = isMerged ? `${values.length}+${cursorPrefix}` : cursorPrefix
    const prefix = this.sharedPrefix
    const all = prefix === '' ? { from: '', to: afterAllSortKeys } : boundedRangeOf(prefix)
    this.whole = bounds.map(bound => rangeOfBound(prefix, bound, fields[values.length]!)).reduce(narrowed, all)
  }

  /** A cursor is the gap after a record, in the direction of its query. */
  cursorAfter(sortKey: string): Uint8Array {
    return keyBytes(this.#cursorPrefix + sortKey)
  }

  isOwnCursor(cursor: Uint8Array | null): boolean {
    return cursor === null || keyText(cursor).startsWith(this.#cursorPrefix)
  }

  /** The sort keys between two cursors. */
  between(start: Uint8Array | null, end: Uint8Array | null, reverse: boolean): BoundedRange {
    const gapOf = (cursor: Uint8Array | null): string | null =>
      cursor && keyText(cursor).slice(this.#cursorPrefix.length) + (reverse ? '' : '\0')
    const [from, to] = reverse ? [gapOf(end), gapOf(start)] : [gapOf(start), gapOf(end)]
    return narrowed(this.whole, { from: from ?? '', to: to ?? afterAllSortKeys })
  }

  /** Returns the key of the record without its namespace. */
  recordKeyOf(sortKey: string): string {
    return sortKey.slice(endOfTerm(sortKey, 0, this.#sortFields))
  }

  /** Splits a position. `list` is the number of the list that has its head, or undefined if none has. */
  split(position: string): { readonly head: string; readonly sortKey: string; readonly list: number | undefined } {
    this.#listsByHead ??= new Map(this.headLists.flatMap((heads, list) => heads.map(head => [head, list])))
    const head = position.slice(0, endOfTerm(position, 0, this.#fields.slice(0, this.headFields)))
    return { head, sortKey: position.slice(head.length), list: this.#listsByHead.get(head) }
  }
}

function checkFields(fields: readonly RuleField[], query: IndexQuery): void {
  const { values, bounds, extension = noExtension } = query
  if (query.countOnly && extension.mayEndEarly) refuseInput('a count cannot end early')
  const isGrouped = extension.summary?.isGrouped === true
  if (values.length + (bounds.length > 0 || isGrouped ? 1 : 0) > fields.length)
    refuseInput('the query names more fields than its index has')
  // Otherwise a record would be found once for each of its elements.
  const open = fields.slice(values.length + (isGrouped ? 1 : 0)).find(({ isInArray }) => isInArray)
  if (open !== undefined) refuseInput(`the query needs one value for '${open.name}', because that field is in an array`)
  const chosen = new Set<number>()
  for (const { fieldNumber, needsAll } of extension.choices) {
    if (fieldNumber >= values.length || chosen.has(fieldNumber)) refuseInput(malformedQueryText)
    chosen.add(fieldNumber)
    const { name, isInArray } = fields[fieldNumber]!
    if (needsAll && !isInArray) refuseInput(`\`allOf\` needs a field in an array, and '${name}' is not in one`)
  }
}

function headListsOf(
  fields: readonly RuleField[],
  values: readonly FieldValue[],
  choices: readonly FieldChoice[]
): string[][] {
  let lists = [['']]
  for (const [at, value] of values.entries()) {
    const choice = choices.find(({ fieldNumber }) => fieldNumber === at)
    const parts = [...new Set((choice?.values ?? [value]).map(each => partOfValue(each, fields[at]!)))]
    lists = choice?.needsAll
      ? parts.map(part => lists[0]!.map(head => head + part))
      : lists.map(heads => heads.flatMap(head => parts.map(part => head + part)))
  }
  return lists
}

/** @throws StrettoError BAD_REQUEST */
export function partOfValue(value: FieldValue, field: RuleField): string {
  checkValueOf(field, value, `the value of '${field.name}'`)
  return encodePart(toScalar(value), field)
}

/** The range of the terms that begin with `prefix`, and then have a part within the bound. */
export function rangeOfBound(prefix: string, bound: IndexBound, field: RuleField): BoundedRange {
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

/** The positions that have this head, and a sort key in the range. */
export function positionsUnder(head: string, { from, to }: BoundedRange): BoundedRange {
  if (to !== afterAllSortKeys) return { from: head + from, to: head + to }
  const end = endOfTextPrefix(head) ?? afterAllTerms
  return { from: head + from, to: end > head + from ? end : head + from }
}

export function narrowed(a: BoundedRange, b: BoundedRange): BoundedRange {
  const from = a.from > b.from ? a.from : b.from
  const to = a.to < b.to ? a.to : b.to
  return { from, to: to < from ? from : to }
}

export function rangeHas({ from, to }: BoundedRange, position: string): boolean {
  return position >= from && position < to
}
