// A query of an index, as one request of a query of the machine (`../queries.ts`). Only nodes know how entries are
// encoded, so a client sends values, and treats cursors and observations as opaque bytes.
//
//   request   [10, definition, namespace, [value, ...], [[relation, value], ...], limit, flags, at revision | 0,
//              cursor | null, [[key, value | null], ...], observation | null]; flags: 1 = reverse, 2 = count only
//   answer    [0, revision, count, cursor | null, observation, entry, ...]
//             [1] undeclared · [2, keys visited] building · [3, first complete revision] too early
//             [4] the cursor belongs to another index
//
// An observation describes the entries that a query has covered. A transaction that compares it (`../commands.ts`)
// learns whether they are unchanged, and a watch (`../watches.ts`) follows them.
import { isBytes } from '../../../base/bytes.ts'
import { refuseInput } from '../../../base/errors.ts'
import type { MsgpackValue } from '../../msgpack.ts'
import { malformedError, readBounds, readBytesOrNull, readKey, readList, readNumber } from '../fields.ts'
import { checkValueOf, type FieldValue, readFieldValue } from './definition.ts'

export const indexQueryOp = 10
/** In the order of their numbers, from 0. */
export const boundRelations = ['gt', 'gte', 'lt', 'lte', 'startsWith'] as const
const answerKinds = ['result', 'undeclared', 'building', 'too-early', 'foreign-cursor'] as const
const queryFlag = { reverse: 1, countOnly: 2 } as const

/** An answer ends early, with a cursor, after this many records, or once they have this many bytes. */
export const answerRecordsMax = 10_000
export const answerRecordBytesMax = 4_194_304

/** Strings of at least this length are stored as their beginning and a hash, so they cannot be bounds. */
export const longStringBytes = 512

export const foreignCursorText = 'the cursor does not belong to this index; begin again with the first page'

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

/** A write of a transaction that is not committed yet. */
export interface PendingRecord {
  /** The whole key, with its namespace. */
  readonly key: Uint8Array
  /** Null for a deletion. */
  readonly value: Uint8Array | null
}

export interface IndexQuery {
  readonly op: 'index'
  /** The result of `packDefinition`. */
  readonly definition: Uint8Array
  readonly namespace: Uint8Array
  /** The values of the first fields. They must include every field that reaches into an array. */
  readonly values: readonly FieldValue[]
  /** The bounds of the next field. */
  readonly bounds: readonly IndexBound[]
  /** The maximum number of records; 0 for no limit. A count ignores it. */
  readonly limit: number
  readonly reverse: boolean
  readonly countOnly: boolean
  /** 0 for the current revision. */
  readonly atRevision: number
  /** Continues after an earlier answer of the same index. */
  readonly cursor: Uint8Array | null
  /** The node answers as if these writes were applied. Their entries in the answer have zeros for all numbers. */
  readonly pending: readonly PendingRecord[]
  /** The observation of an earlier answer. Records of that answer that have not changed come without their values. */
  readonly known: Uint8Array | null
}

export interface IndexResult {
  readonly kind: 'result'
  /** The revision at which the result is exact. It may be newer than that of the other requests of the query. */
  readonly revision: number
  readonly count: number
  /** Null if no further record matches. */
  readonly cursor: Uint8Array | null
  readonly observation: Uint8Array
  /** The records with their whole keys, each as `packEntry` encodes it. Equal values are in the order of their keys. */
  readonly entries: readonly MsgpackValue[]
}

export type IndexAnswer =
  | IndexResult
  | { readonly kind: 'undeclared' }
  | { readonly kind: 'foreign-cursor' }
  | { readonly kind: 'building'; readonly visitedKeys: number }
  | { readonly kind: 'too-early'; readonly readyRevision: number }

export function packIndexQuery(query: Omit<IndexQuery, 'op'>): MsgpackValue {
  const { definition, namespace, values, limit, atRevision, cursor, known } = query
  const bounds = query.bounds.map(({ relation, value }) => [boundRelations.indexOf(relation), value])
  const flags = (query.reverse ? queryFlag.reverse : 0) | (query.countOnly ? queryFlag.countOnly : 0)
  const pending = query.pending.map(({ key, value }) => [key, value])
  return [indexQueryOp, definition, namespace, values, bounds, limit, flags, atRevision, cursor, pending, known]
}

const malformedText = 'the query of an index is malformed, or this version does not know a part of it'

/** @throws StrettoError BAD_REQUEST */
export function readIndexQuery(fields: readonly MsgpackValue[]): IndexQuery {
  const [, definition, namespace, values, bounds, limit, packedFlags, atRevision, cursor, pending, known] = fields
  const flags = readNumber(packedFlags, 'flags', 0)
  if (fields.length !== 11 || flags > 3 || !isBytes(definition)) throw malformedError(malformedText)
  return {
    op: 'index',
    definition,
    namespace: readBounds(namespace, null).from,
    values: readList(values, malformedText).map(readFieldValue),
    bounds: readList(bounds, malformedText).map(readBound),
    limit: readNumber(limit, 'a limit', 0),
    reverse: (flags & queryFlag.reverse) !== 0,
    countOnly: (flags & queryFlag.countOnly) !== 0,
    atRevision: readNumber(atRevision, 'a revision', 0),
    cursor: readBytesOrNull(cursor),
    pending: readList(pending, malformedText).map(readPendingRecord),
    known: readBytesOrNull(known)
  }
}

function readBound(packed: MsgpackValue): IndexBound {
  const [number, value] = readList(packed, malformedText)
  const relation = boundRelations[readNumber(number, 'a relation', 0)]
  if (relation === undefined) throw malformedError(malformedText)
  return { relation, value: readFieldValue(value) }
}

function readPendingRecord(packed: MsgpackValue): PendingRecord {
  const [key, value] = readList(packed, malformedText)
  return { key: readKey(key), value: readBytesOrNull(value) }
}

export function packIndexAnswer(answer: IndexAnswer): MsgpackValue {
  const kind = answerKinds.indexOf(answer.kind)
  switch (answer.kind) {
    case 'result':
      return [kind, answer.revision, answer.count, answer.cursor, answer.observation, ...answer.entries]
    case 'undeclared':
    case 'foreign-cursor':
      return [kind]
    case 'building':
      return [kind, answer.visitedKeys]
    case 'too-early':
      return [kind, answer.readyRevision]
  }
}

/** @throws StrettoError BAD_REQUEST */
export function readIndexAnswer(value: MsgpackValue | undefined): IndexAnswer {
  const fault = 'the answer of an index is malformed'
  const [packedKind, first, count, cursor, observation, ...entries] = readList(value, fault)
  const kind = answerKinds[readNumber(packedKind, 'a kind of answer', 0)]
  if (kind === 'undeclared' || kind === 'foreign-cursor') return { kind }
  const number = readNumber(first, 'a number', 0)
  if (kind === 'building') return { kind, visitedKeys: number }
  if (kind === 'too-early') return { kind, readyRevision: number }
  if (kind === undefined || !isBytes(observation)) throw malformedError(fault)
  const rest = { count: readNumber(count, 'a count', 0), cursor: readBytesOrNull(cursor) }
  return { kind, revision: number, observation, entries, ...rest }
}
