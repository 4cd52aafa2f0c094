// The bounds of a field in a query of an index. Each is packed as [relation, value].
import { isBytes } from '../../../base/bytes.ts'
import { refuseInput } from '../../../base/errors/errors.ts'
import type { MsgpackValue } from '../../msgpack.ts'
import { malformedError, readList, readNumber } from '../fields.ts'
import { checkValueOf, type FieldValue, readFieldValue } from './definition.ts'

/** In the order of their numbers, from 0. */
export const boundRelations = ['gt', 'gte', 'lt', 'lte', 'startsWith'] as const

/** Strings of at least this length are stored as their beginning and a hash, so they cannot be bounds. */
export const longStringBytes = 512

export const malformedQueryText = 'the query of an index is malformed, or this version does not know a part of it'

/** A bound compares values, whatever the direction of its field, and selects only values of its own type. */
export interface IndexBound {
  readonly relation: (typeof boundRelations)[number]
  readonly value: FieldValue
}

/** @throws StrettoError BAD_REQUEST */
export function checkBound(
  { relation, value }: IndexBound,
  field: { readonly name: string; readonly isDate: boolean }
): void {
  const { name } = field
  if (field.isDate && relation === 'startsWith')
    refuseInput(`'${name}' is a date, so use \`gte\` and \`lt\` instead of \`startsWith\``)
  checkValueOf(field, value, `a bound of '${name}'`)
  if (value === null) refuseInput(`a bound of '${name}' cannot be null`)
  if (isBytes(value) && value.length >= longStringBytes)
    refuseInput(`a bound of '${name}' must be shorter than ${longStringBytes} bytes`)
  if (relation === 'startsWith' && !isBytes(value)) refuseInput(`\`startsWith\` of '${name}' must be a string`)
}

export function packBound({ relation, value }: IndexBound): MsgpackValue {
  return [boundRelations.indexOf(relation), value]
}

/** @throws StrettoError BAD_REQUEST */
export function readBound(packed: MsgpackValue): IndexBound {
  const [number, value] = readList(packed, malformedQueryText)
  const relation = boundRelations[readNumber(number, 'a relation', 0)]
  if (relation === undefined) throw malformedError(malformedQueryText)
  return { relation, value: readFieldValue(value) }
}
