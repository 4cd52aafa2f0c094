// A codec for protobuf messages whose fields are described in code: the part of proto3 that etcd's API uses.
import { isBytes } from '../../base/bytes.ts'
import { StrettoError } from '../../base/errors/errors.ts'

/**
 * How a field is written. `int` may lose digits above 2^53, which makes it an unsafe integer; `id` (unsigned) and
 * `int64` (signed) are exact.
 */
export type Kind = NumberKind | 'text' | 'bytes' | ProtobufMessage<never>
type NumberKind = 'int' | 'id' | 'int64' | 'bool'

export interface Field<T> {
  readonly number: number
  readonly kind: Kind
  readonly isList: boolean
  /** The value of an absent field. */
  readonly absent: T
  /** In JSON; by default the name in the code with underscores. */
  readonly jsonName?: string
  /** The names of the numbers, for JSON. */
  readonly choices?: readonly string[]
  /** The number has fewer than 64 bits, so JSON represents it as a number, not as a string. */
  readonly hasFewBits?: boolean
}

type FieldsOf<T> = { readonly [Name in keyof T]: Field<T[Name]> }

/** A message type. Its fields are described by a function, so that a message can contain itself. */
export class ProtobufMessage<T extends object> {
  readonly #describe: () => FieldsOf<T>
  #fields: readonly [string, Field<unknown>][] | null = null
  #byNumber: ReadonlyMap<number, [string, Field<unknown>]> | null = null
  #empty: Readonly<Record<string, unknown>> | null = null
  readonly #shared = new WeakMap<object, Buffer>()

  constructor(describe: () => FieldsOf<T>) {
    this.#describe = describe
  }

  /** The fields, with the names that they have in the code. */
  get fields(): readonly [string, Field<unknown>][] {
    this.#fields ??= Object.entries(this.#describe())
    return this.#fields
  }

  /** The value whose fields are all absent. */
  empty(): T & Record<string, unknown> {
    this.#empty ??= Object.fromEntries(this.fields.map(([name, field]) => [name, field.absent]))
    return { ...this.#empty } as never
  }

  /**
   * Absent fields and those that hold their default are left out.
   * The message begins after `headerBytes`, which the caller fills.
   */
  encode(value: Partial<T>, headerBytes = 0): Buffer {
    const writer = new Writer(headerBytes)
    this.write(writer, value)
    return writer.end()
  }

  /** The value, which is encoded now and then written into any number of messages. It must not change. */
  share(value: Partial<T>): Partial<T> {
    this.#shared.set(value, this.encode(value))
    return value
  }

  /** Writes the message as a field of another one, preceded by its length. */
  writeInside(writer: Writer, value: Partial<T>): void {
    const shared = this.#shared.get(value)
    if (shared === undefined) writer.delimited(() => this.write(writer, value))
    else writer.bytes(shared)
  }

  write(writer: Writer, value: Partial<T>): void {
    for (const [name, field] of this.fields) {
      const held = (value as Readonly<Record<string, unknown>>)[name]
      if (held === undefined || held === null || held === field.absent) continue
      if (field.isList) for (const item of held as readonly unknown[]) writeField(writer, field, item)
      else if (!isDefault(held)) writeField(writer, field, held)
    }
  }

  /** Skips unknown fields. @throws StrettoError BAD_REQUEST */
  decode(bytes: Uint8Array): T {
    this.#byNumber ??= new Map(this.fields.map(entry => [entry[1].number, entry]))
    const value: Record<string, unknown> = this.empty()
    const reader = new Reader(bytes)
    while (!reader.isAtEnd) {
      const tag = Number(reader.varint())
      const known = this.#byNumber.get(tag >>> 3)
      const content = reader.content(tag & 7)
      if (known === undefined) continue
      const [name, field] = known
      if (!field.isList) value[name] = readValue(field.kind, content)
      else if (value[name] === field.absent) value[name] = readItems(field.kind, content)
      else (value[name] as unknown[]).push(...readItems(field.kind, content))
    }
    return value as T
  }
}

export const int = (number: number): Field<number> => ({ number, kind: 'int', isList: false, absent: 0 })
export const int32 = (number: number): Field<number> => ({ ...int(number), hasFewBits: true })
export const id = (number: number): Field<bigint> => ({ number, kind: 'id', isList: false, absent: 0n })
export const int64 = (number: number): Field<bigint> => ({ number, kind: 'int64', isList: false, absent: 0n })
export const bool = (number: number): Field<boolean> => ({ number, kind: 'bool', isList: false, absent: false })
export const text = (number: number): Field<string> => ({ number, kind: 'text', isList: false, absent: '' })
export const bytes = (number: number): Field<Uint8Array> => ({ number, kind: 'bytes', isList: false, absent: empty })
export const one = <T extends object>(number: number, message: ProtobufMessage<T>): Field<Partial<T> | null> => {
  return { number, kind: message as ProtobufMessage<never>, isList: false, absent: null }
}
export const named = <T>(jsonName: string, field: Field<T>): Field<T> => ({ ...field, jsonName })
export const choice = (number: number, choices: readonly string[]): Field<number> => ({ ...int(number), choices })
export const list = <T>(field: Field<T>): Field<readonly NonNullable<T>[]> => {
  return { ...field, isList: true, absent: [] }
}

const empty = new Uint8Array(0)
const wireType = { varint: 0, fixed64: 1, delimited: 2, fixed32: 5 } as const

export function isDefault(value: unknown): boolean {
  if (typeof value === 'object') return isBytes(value) && value.length === 0
  return value === 0 || value === 0n || value === false || value === ''
}

function isNumberKind(kind: Kind): kind is NumberKind {
  return kind === 'int' || kind === 'id' || kind === 'int64' || kind === 'bool'
}

function writeField(writer: Writer, { number, kind }: Field<unknown>, value: unknown): void {
  if (isNumberKind(kind)) {
    writer.varint((number << 3) | wireType.varint)
    writer.varint(typeof value === 'boolean' ? Number(value) : (value as number | bigint))
    return
  }
  writer.varint((number << 3) | wireType.delimited)
  if (kind instanceof ProtobufMessage) kind.writeInside(writer, value as never)
  else writer.bytes(kind === 'text' ? Buffer.from(value as string) : (value as Uint8Array))
}

function readItems(kind: Kind, content: number | bigint | Uint8Array): unknown[] {
  // Lists of numbers may be packed into one field.
  if (!isBytes(content) || !isNumberKind(kind)) return [readValue(kind, content)]
  const reader = new Reader(content)
  const items: unknown[] = []
  while (!reader.isAtEnd) items.push(readValue(kind, reader.varint()))
  return items
}

function readValue(kind: Kind, content: number | bigint | Uint8Array): unknown {
  if (isNumberKind(kind)) {
    if (isBytes(content)) throw malformed('a number is missing')
    if (kind === 'id') return BigInt(content)
    if (kind === 'bool') return Number(content) !== 0
    if (kind === 'int64') return BigInt.asIntN(64, BigInt(content))
    return typeof content === 'number' ? content : Number(BigInt.asIntN(64, content))
  }
  if (!isBytes(content)) throw malformed('bytes are missing')
  if (kind === 'text') return Buffer.from(content).toString()
  return kind instanceof ProtobufMessage ? kind.decode(content) : content
}

function malformed(what: string): StrettoError {
  return new StrettoError('BAD_REQUEST', `malformed protobuf message: ${what}`)
}

class Reader {
  readonly #bytes: Uint8Array
  #at = 0

  constructor(from: Uint8Array) {
    this.#bytes = from
  }

  get isAtEnd(): boolean {
    return this.#at >= this.#bytes.length
  }

  /** A number up to 2^49, else a bigint. */
  varint(): number | bigint {
    let low = 0
    for (let factor = 1; factor < 2 ** 49; factor *= 0x80) {
      const byte = this.#byte()
      low += (byte & 0x7f) * factor
      if (byte < 0x80) return low
    }
    let value = BigInt(low)
    for (let shift = 49n; shift < 70n; shift += 7n) {
      const byte = this.#byte()
      value |= BigInt(byte & 0x7f) << shift
      if (byte < 0x80) return BigInt.asUintN(64, value)
    }
    throw malformed('a number has more than 64 bits')
  }

  content(type: number): number | bigint | Uint8Array {
    if (type === wireType.varint) return this.varint()
    if (type === wireType.delimited) return this.#take(Number(this.varint()))
    if (type === wireType.fixed64) return this.#take(8)
    if (type === wireType.fixed32) return this.#take(4)
    throw malformed(`unknown wire type ${type}`)
  }

  #byte(): number {
    const byte = this.#bytes[this.#at++]
    if (byte === undefined) throw malformed('it ends too early')
    return byte
  }

  #take(length: number): Uint8Array {
    const end = this.#at + length
    if (end > this.#bytes.length) throw malformed('it ends too early')
    const part = this.#bytes.subarray(this.#at, end)
    this.#at = end
    return part
  }
}

const varintBytesMax = 10
const halves = new DataView(new ArrayBuffer(8))

/** Where messages are written: one at a time, and most are small. */
const workspace = Buffer.allocUnsafeSlow(65_536)

class Writer {
  #bytes = workspace
  #length: number

  constructor(headerBytes: number) {
    this.#length = headerBytes
  }

  end(): Buffer {
    const written = this.#bytes.subarray(0, this.#length)
    return this.#bytes === workspace ? Buffer.from(written) : written
  }

  varint(value: number | bigint): void {
    this.#reserve(varintBytesMax)
    if (typeof value === 'number' && value >= 0 && value < 0x80) {
      this.#bytes[this.#length++] = value
      return
    }
    let [low, high] = [Number(value), 0]
    if (low < 0 || low > 0x7fff_ffff) {
      halves.setBigInt64(0, BigInt.asIntN(64, BigInt(value)))
      low = halves.getUint32(4)
      high = halves.getUint32(0)
    }
    while (high > 0 || low > 0x7f) {
      this.#bytes[this.#length++] = (low & 0x7f) | 0x80
      low = ((low >>> 7) | (high << 25)) >>> 0
      high >>>= 7
    }
    this.#bytes[this.#length++] = low
  }

  bytes(content: Uint8Array): void {
    this.varint(content.length)
    this.#reserve(content.length)
    this.#bytes.set(content, this.#length)
    this.#length += content.length
  }

  /** Writes the length before what `write` writes. Most lengths have one byte. */
  delimited(write: () => void): void {
    this.#reserve(varintBytesMax)
    const start = ++this.#length
    write()
    const size = this.#length - start
    const lengthBytes = Math.max(1, Math.ceil((32 - Math.clz32(size)) / 7))
    this.#reserve(lengthBytes)
    if (lengthBytes > 1) this.#bytes.copyWithin(start - 1 + lengthBytes, start, start + size)
    this.#length = start - 1
    this.varint(size)
    this.#length += size
  }

  #reserve(more: number): void {
    const needed = this.#length + more
    if (needed <= this.#bytes.length) return
    const larger = Buffer.allocUnsafe(Math.max(needed, this.#bytes.length * 2))
    larger.set(this.#bytes.subarray(0, this.#length))
    this.#bytes = larger
  }
}
