// The JSON form of protobuf messages: 64-bit numbers as text, bytes as base64, choices by name, defaults left out.
import { StrettoError } from '../../base/errors/errors.ts'
import { parseJson as parseStrictly } from '../../base/text/json.ts'
import { type Field, isDefault, type Kind, ProtobufMessage } from './protobuf.ts'

export function toJson<T extends object>(message: ProtobufMessage<T>, value: Partial<T>): Record<string, unknown> {
  const json: Record<string, unknown> = {}
  for (const [name, field] of message.fields) {
    const held = (value as Readonly<Record<string, unknown>>)[name]
    if (held === undefined || held === null || isDefault(held)) continue
    if (!field.isList) json[jsonNameOf(name, field)] = itemToJson(field, held)
    else if ((held as readonly unknown[]).length > 0)
      json[jsonNameOf(name, field)] = (held as readonly unknown[]).map(item => itemToJson(field, item))
  }
  return json
}

/** A string, or an integer that JSON.parse can round: lease ids have up to 63 bits. */
const stringOrLongInteger = /"[^"\\]*(?:\\.[^"\\]*)*"|(?<![\d.eE+-])-?\d{16,}(?![\d.eE])/g
const mayHaveLongInteger = /(?:^|[\s:,[])-?\d{16}/
const longInteger = /^\0-?\d+$/

/** Transactions can be nested 127 levels deep, with two objects and a list for each. */
const levelsMax = 600

/** Long integers are exact: they become bigints. @throws SyntaxError */
export function parseExactJson(text: string): unknown {
  const parsed = parseStrictly(text, levelsMax)
  if (!mayHaveLongInteger.test(text)) return parsed
  // The mark keeps them apart from strings of digits.
  const marked = text.replace(stringOrLongInteger, found => (found.startsWith('"') ? found : `"\\u0000${found}"`))
  return JSON.parse(marked, (_name, value: unknown) => {
    return typeof value === 'string' && longInteger.test(value) ? BigInt(value.slice(1)) : value
  })
}

/** Names are accepted with underscores and without. Skips unknown fields. @throws StrettoError BAD_REQUEST */
export function fromJson<T extends object>(message: ProtobufMessage<T>, json: unknown): T {
  if (typeof json !== 'object' || json === null || Array.isArray(json)) throw malformed('a message must be an object')
  const given = new Map(Object.entries(json).map(([name, value]) => [plain(name), value as unknown]))
  const value: Record<string, unknown> = message.empty()
  for (const [name, field] of message.fields) {
    const jsonName = jsonNameOf(name, field)
    const held = given.get(plain(jsonName))
    if (held === undefined || held === null) continue
    if (!field.isList) value[name] = itemFromJson(field, held, jsonName) ?? field.absent
    else if (Array.isArray(held))
      value[name] = held.map(item => itemFromJson(field, item, jsonName)).filter(item => item !== undefined)
    else throw malformed(`${jsonName} must be an array`)
  }
  return value as T
}

/** A range needs the same few names for each of its entries. */
const jsonNames: Record<string, string> = {}

function jsonNameOf(name: string, { jsonName }: Field<unknown>): string {
  return jsonName ?? (jsonNames[name] ??= name.replaceAll(/[A-Z]/g, letter => `_${letter.toLowerCase()}`))
}

function plain(name: string): string {
  return name.replaceAll('_', '').toLowerCase()
}

function itemToJson({ kind, choices, hasFewBits }: Field<unknown>, value: unknown): unknown {
  if (kind instanceof ProtobufMessage) return toJson(kind, value as never)
  if (kind === 'bytes') return Buffer.from(value as Uint8Array).toString('base64')
  if (hasFewBits === true) return value
  if (kind === 'int' || kind === 'id' || kind === 'int64') return choices?.[Number(value)] ?? String(value)
  return value
}

/** Undefined for the name of a choice that is not known: etcd skips it. */
function itemFromJson({ kind, choices }: Field<unknown>, value: unknown, name: string): unknown {
  if (kind instanceof ProtobufMessage) return fromJson(kind, value)
  if (choices !== undefined && typeof value === 'string')
    return choices.includes(value) ? choices.indexOf(value) : undefined
  if (!fits[kind](value)) throw malformed(`${name} must be ${expected[kind]}`)
  if (kind === 'bytes') return Buffer.from(value as string, 'base64')
  if (kind === 'int') return Number(value)
  return kind === 'id' || kind === 'int64' ? BigInt(value as string) : value
}

type Plain = Exclude<Kind, ProtobufMessage<never>>

const isNumber = (value: unknown): boolean => /^-?\d{1,20}$/.test(String(value))
const hasBits =
  (cut: (bits: number, value: bigint) => bigint) =>
  (value: unknown): boolean =>
    isNumber(value) && cut(64, BigInt(value as string)) === BigInt(value as string)
const fits: Readonly<Record<Plain, (value: unknown) => boolean>> = {
  int: hasBits((bits, value) => BigInt.asIntN(bits, value)),
  id: hasBits((bits, value) => BigInt.asUintN(bits, value)),
  int64: hasBits((bits, value) => BigInt.asIntN(bits, value)),
  bool: value => typeof value === 'boolean',
  text: value => typeof value === 'string',
  bytes: value => typeof value === 'string' && /^(?:[\w+/-]{4})*(?:[\w+/-]{2,3}={0,2})?$/.test(value)
}
const expected: Readonly<Record<Plain, string>> = {
  int: 'a number of 64 bits',
  id: 'a number of 64 bits',
  int64: 'a number of 64 bits',
  bool: 'true or false',
  text: 'a string',
  bytes: 'base64'
}

function malformed(what: string): StrettoError {
  return new StrettoError('BAD_REQUEST', `malformed JSON: ${what}`)
}
