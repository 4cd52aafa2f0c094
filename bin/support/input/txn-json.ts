// Converts a transaction from JSON, with strict validation, and its result to JSON.

import { UsageError } from '../../../lib/base/errors/usage-error.ts'
import { parseDuration } from '../../../lib/base/text/duration-text.ts'
import { cmp, op } from '../../../lib/client/client.ts'
import type { NamedBounds } from '../../../lib/client/options.ts'
import type { Comparison, KeyTests, RangeTests } from '../../../lib/client/txn/comparisons.ts'
import type { Op, OpKind } from '../../../lib/client/txn/operations.ts'
import { type Bounds, encodeText, type Key } from '../../../lib/client/values/encoding.ts'
import { isEntry, jsonOfEntry } from '../../../lib/node/json-entry.ts'
import { relations, ttlMsMax, txnDepthMax } from '../../../lib/protocol/kv/commands.ts'
import { isLargeId, type LeaseId } from '../../../lib/protocol/kv/fields.ts'
import { bytesOfBase64 } from '../options/key-options.ts'

export interface ParsedTxn {
  readonly if: readonly Comparison<Uint8Array>[]
  readonly then: readonly Op<OpKind, Uint8Array>[]
  readonly else: readonly Op<OpKind, Uint8Array>[]
}

type Fields = Readonly<Record<string, unknown>>

const numberTargets = ['version', 'createRevision', 'modRevision', 'lease'] as const
const boundNames = ['prefix', 'from', 'to'] as const

/** Reads `{ if: [...], then: [...], else: [...] }`; each list is optional. @throws UsageError */
export function readTxnJson(value: unknown, depth = txnDepthMax): ParsedTxn {
  if (depth === 0) throw new UsageError(`transactions are nested more than ${txnDepthMax} levels deep`)
  const fields = fieldsOf(value, 'a transaction', ['if', 'then', 'else'])
  return {
    if: listOf(fields['if'], 'if').map(readCompare),
    // oxlint-disable-next-line unicorn/no-thenable -- a plain list, never awaited
    then: listOf(fields['then'], 'then').map(each => readOp(each, depth - 1)),
    else: listOf(fields['else'], 'else').map(each => readOp(each, depth - 1))
  }
}

/** Converts a result to JSON: values are text, or base64 if they are not valid UTF-8. */
export function jsonOfResult(result: unknown): unknown {
  if (isEntry(result)) return jsonOfEntry(result)
  if (Array.isArray(result)) return result.map(jsonOfResult)
  if (typeof result !== 'object' || result === null) return result
  return Object.fromEntries(Object.entries(result).map(([name, each]) => [name, jsonOfResult(each)]))
}

/** Reads `{ "key": "a", "version": { "eq": 0 } }`; a range has `prefix`, or `from` and `to`, instead of `key`. */
function readCompare(value: unknown): Comparison<Uint8Array> {
  const names = ['key', ...boundNames, ...numberTargets, 'value', 'valueBase64', 'exists', 'absent']
  const fields = fieldsOf(value, 'a comparison', names)
  const { key } = fields
  if (key !== undefined && boundNames.some(name => name in fields)) {
    throw new UsageError(`a comparison has either a key or a range, not both: ${shown(value)}`)
  }
  const tests: RangeTests & Partial<KeyTests> =
    key === undefined ? cmp(boundsOf(fields) as NamedBounds) : cmp(keyOf(key, 'key'))
  const targets = Object.keys(fields).filter(name => name !== 'key' && !boundNames.includes(name as 'to'))
  const [target] = targets
  if (target === undefined || targets.length > 1) {
    throw new UsageError(`a comparison needs exactly one of ${names.slice(4).join(', ')}: ${shown(value)}`)
  }
  if (target === 'absent' && fields['absent'] === true) return tests.absent()
  if (target === 'exists' && fields['exists'] === true && key !== undefined) return tests.exists!()
  if (target === 'absent' || target === 'exists') {
    const hint =
      key === undefined ? 'a range supports only "absent": true' : 'absent and exists must be true or omitted'
    throw new UsageError(`${hint}: ${shown(value)}`)
  }
  const tested = fieldsOf(fields[target], target, relations)
  const [relation] = relations.filter(name => name in tested)
  if (relation === undefined || Object.keys(tested).length > 1) {
    throw new UsageError(`a comparison needs exactly one of ${relations.join(', ')}: ${shown(value)}`)
  }
  const operand = tested[relation]
  if (target === 'value') return tests.value[relation](encodeText(textOf(operand, target)))
  if (target === 'valueBase64') return tests.value[relation](bytesOf(operand, target))
  if (target === 'lease') return tests.lease[relation](leaseOf(operand))
  return tests[target as 'version'][relation](numberOf(operand, target))
}

/** Reads an operation: the field with its name holds the key, range or transaction, other fields are options. */
function readOp(value: unknown, depth: number): Op<OpKind, Uint8Array> {
  const fields = fieldsOf(value, 'an operation', [...operations.keys(), ...optionNames])
  const named = [...operations.keys()].filter(name => name in fields)
  const [name] = named
  if (name === undefined || named.length > 1) {
    throw new UsageError(`an operation needs exactly one of ${[...operations.keys()].join(', ')}: ${shown(value)}`)
  }
  const { options, read } = operations.get(name)!
  for (const option in fields) {
    if (option !== name && !options.includes(option)) throw new UsageError(`unknown field '${option}' in '${name}'`)
  }
  return read(fields[name], fields, depth)
}

interface OperationReader {
  readonly options: readonly string[]
  readonly read: (subject: unknown, fields: Fields, depth: number) => Op<OpKind, Uint8Array>
}

const optionNames = ['value', 'valueBase64', 'previous', 'ttl', 'lease', 'by', 'number']
const rangeNames = [...boundNames, 'limit', 'reverse', 'keysOnly']

const operations = new Map<string, OperationReader>([
  [
    'put',
    {
      options: ['value', 'valueBase64', 'previous', 'ttl', 'lease'],
      read: (key, fields) => {
        const { previous, ttl, lease } = fields
        const options = {
          ...(previous === undefined ? {} : { previous: flagOf(previous, 'previous') }),
          ...(ttl === undefined ? {} : { ttl: ttlOf(ttl) }),
          ...(lease === undefined ? {} : { lease: leaseOf(lease) })
        }
        return op.put(keyOf(key, 'put'), valueOf(fields), options)
      }
    }
  ],
  ['get', { options: [], read: key => op.get(keyOf(key, 'get')) }],
  [
    'getRange',
    {
      options: [],
      read: range => {
        const fields = fieldsOf(range, 'getRange', rangeNames)
        return op.getRange({ ...fields, ...boundsOf(fields) })
      }
    }
  ],
  ['count', { options: [], read: range => op.count(boundsOf(fieldsOf(range, 'count', boundNames))) }],
  [
    'delete',
    {
      options: ['previous'],
      read: (key, { previous = false }) => op.delete(keyOf(key, 'delete'), { previous: flagOf(previous, 'previous') })
    }
  ],
  [
    'deleteRange',
    {
      options: [],
      read: range => op.deleteRange(boundsOf(fieldsOf(range, 'deleteRange', boundNames)) as NamedBounds)
    }
  ],
  ['add', { options: ['by'], read: (key, { by = 1 }) => op.add(keyOf(key, 'add'), numberOf(by, 'by')) }],
  ['min', { options: ['number'], read: (key, { number }) => op.min(keyOf(key, 'min'), numberOf(number, 'number')) }],
  ['max', { options: ['number'], read: (key, { number }) => op.max(keyOf(key, 'max'), numberOf(number, 'number')) }],
  [
    'append',
    { options: ['value', 'valueBase64'], read: (key, fields) => op.append(keyOf(key, 'append'), valueOf(fields)) }
  ],
  ['txn', { options: [], read: (inner, _fields, depth) => op.txn(readTxnJson(inner, depth)) }]
])

function boundsOf({ prefix, from, to }: Fields): Bounds {
  return {
    ...(prefix === undefined ? {} : { prefix: keyOf(prefix, 'prefix') }),
    ...(from === undefined ? {} : { from: keyOf(from, 'from') }),
    ...(to === undefined ? {} : { to: keyOf(to, 'to') })
  }
}

function valueOf({ value, valueBase64 }: Fields): Uint8Array {
  if ((value === undefined) === (valueBase64 === undefined)) {
    throw new UsageError('a write operation needs either value or valueBase64')
  }
  return value === undefined ? bytesOf(valueBase64, 'valueBase64') : encodeText(textOf(value, 'value'))
}

/** Reads a string, or `{ "keyBase64": "..." }`. */
function keyOf(value: unknown, what: string): Key {
  if (typeof value !== 'object' || value === null) return textOf(value, what)
  return bytesOf(fieldsOf(value, what, ['keyBase64'])['keyBase64'], 'keyBase64')
}

function bytesOf(value: unknown, what: string): Uint8Array {
  return bytesOfBase64(textOf(value, what))
}

function fieldsOf(value: unknown, what: string, names: readonly string[]): Fields {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) {
    throw new UsageError(`${what} must be an object: ${shown(value)}`)
  }
  for (const name of Object.keys(value)) {
    if (!names.includes(name)) throw new UsageError(`unknown field '${name}' in ${what}: use ${names.join(', ')}`)
  }
  return value as Fields
}

function listOf(value: unknown, what: string): readonly unknown[] {
  if (value === undefined) return []
  if (!Array.isArray(value)) throw new UsageError(`'${what}' must be a list: ${shown(value)}`)
  return value
}

function textOf(value: unknown, what: string): string {
  if (typeof value !== 'string') throw new UsageError(`'${what}' must be a string: ${shown(value)}`)
  return value
}

function numberOf(value: unknown, what: string): number {
  if (!Number.isSafeInteger(value)) throw new UsageError(`'${what}' must be a whole number: ${shown(value)}`)
  return value as number
}

/** Above 2^53 an id is text, as in `leaseIdText` of an entry. */
function leaseOf(value: unknown): LeaseId {
  return typeof value === 'string' && isLargeId(value) ? value : numberOf(value, 'lease')
}

/** Parses a ttl. As with `--ttl`, a number needs a unit, because in other stores a bare number means seconds. */
export function ttlOf(value: unknown): number {
  if (typeof value === 'number')
    throw new UsageError(`'ttl' ${value} is missing a unit: write "${value}s" or "${value}ms"`)
  return parseDuration(textOf(value, 'ttl'), ttlMsMax)
}

function flagOf(value: unknown, what: string): boolean {
  if (typeof value !== 'boolean') throw new UsageError(`'${what}' must be true or false: ${shown(value)}`)
  return value
}

const shownCharactersMax = 80

function shown(value: unknown): string {
  const text = JSON.stringify(value) ?? 'nothing'
  return text.length <= shownCharactersMax ? text : `${text.slice(0, shownCharactersMax)}...`
}
