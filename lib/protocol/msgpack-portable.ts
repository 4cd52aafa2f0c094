// Encodes and decodes msgpack without a package, with the same bytes and errors as `msgpack.ts`. It has a tenth of the
// code, but is slower. Browsers use it for everything, and Node for texts that begin with a byte order mark.
import { isBytes } from '../base/bytes.ts'
import { refuseInput } from '../base/errors/errors.ts'
import { type MsgpackValue, msgpackDepthMax } from './msgpack-value.ts'

export { type MsgpackValue, msgpackDepthMax } from './msgpack-value.ts'

/** All runtimes have both, but the types of the language do not. */
declare const TextEncoder: new () => { encode(text: string): Uint8Array }
declare const TextDecoder: new (
  encoding: string,
  options: { readonly ignoreBOM: boolean }
) => {
  decode(bytes: Uint8Array): string
}

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { ignoreBOM: true })

/** Encodes `value` into a new array, with `reserve` free bytes before it. */
export function pack(value: MsgpackValue, reserve = 0): Uint8Array {
  const writer = new Writer(reserve)
  writer.value(value)
  return writer.bytes.slice(0, writer.at)
}

class Writer {
  bytes = new Uint8Array(256)
  at: number
  #view = new DataView(this.bytes.buffer)

  constructor(reserve: number) {
    this.at = reserve
  }

  value(value: MsgpackValue): void {
    if (value === null) this.#byte(0xc0)
    else if (typeof value === 'boolean') this.#byte(value ? 0xc3 : 0xc2)
    else if (typeof value === 'number') this.#number(value)
    else if (typeof value === 'string') {
      const text = encoder.encode(value)
      if (text.length < 0x20) this.#byte(0xa0 | text.length)
      else this.#sized(0xd9, text.length)
      this.#copy(text)
    } else if (isBytes(value)) {
      this.#sized(0xc4, value.length)
      this.#copy(value)
    } else {
      if (value.length < 0x10) this.#byte(0x90 | value.length)
      // Arrays have no token for a length of one byte.
      else this.#sized(0xdb, value.length, value.length | 0x100)
      for (const each of value) this.value(each)
    }
  }

  #number(value: number): void {
    if (!Number.isInteger(value) || value < -0x8000_0000 || value > 0xffff_ffff) {
      this.#byte(0xcb)
      this.#reserve(8)
      this.#view.setFloat64(this.at, value)
      this.at += 8
    } else if (value >= -0x20 && value < 0x80) this.#byte(value & 0xff)
    else if (value < 0) this.#sized(0xd0, value, -2 * value - 1)
    else this.#sized(0xcc, value)
  }

  #byte(byte: number): void {
    this.#reserve(1)
    this.bytes[this.at++] = byte
  }

  /** `value` after its token: as many bytes as `most` needs, 1, 2 or 4, each with a token of its own. */
  #sized(token: number, value: number, most = value): void {
    const step = most < 0x100 ? 0 : most < 0x1_0000 ? 1 : 2
    const size = 1 << step
    this.#byte(token + step)
    this.#reserve(4)
    this.#view.setUint32(this.at, value << (32 - 8 * size))
    this.at += size
  }

  #copy(bytes: Uint8Array): void {
    this.#reserve(bytes.length)
    this.bytes.set(bytes, this.at)
    this.at += bytes.length
  }

  #reserve(length: number): void {
    if (this.at + length <= this.bytes.length) return
    const wider = new Uint8Array(2 * (this.at + length))
    wider.set(this.bytes)
    this.bytes = wider
    this.#view = new DataView(wider.buffer)
  }
}

/**
 * Decodes one value. Byte strings are views into `bytes`: copy what you keep.
 * @throws StrettoError BAD_REQUEST if `bytes` are not exactly one value of the allowed kinds, at most `msgpackDepthMax`
 * deep
 */
export function unpack(bytes: Uint8Array): MsgpackValue {
  const reader = new Reader(bytes)
  const value = reader.value(0)
  if (reader.at < bytes.length) refuseInput('bytes after the end')
  return value
}

/** How a DataView reads the numbers whose tokens begin at 0xca, and their sizes. */
const numberKinds = [
  ['getFloat32', 4],
  ['getFloat64', 8],
  ['getUint8', 1],
  ['getUint16', 2],
  ['getUint32', 4],
  ['getBigUint64', 8],
  ['getInt8', 1],
  ['getInt16', 2],
  ['getInt32', 4],
  ['getBigInt64', 8]
] as const
/** The first token of an unsigned integer. The tokens for lengths follow in the same order. */
const unsigned = 0xcc

class Reader {
  at = 0
  readonly #bytes: Uint8Array
  readonly #view: DataView

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  }

  value(depth: number): MsgpackValue {
    const token = this.#bytes[this.#take(1)]!
    if (token < 0x80) return token
    if (token >= 0xe0) return token - 0x100
    if (token === 0xdc || token === 0xdd) return this.#array(this.#number(token - 0xdb + unsigned), depth)
    if (token >= 0xd9 && token <= 0xdb) return this.#text(this.#number(token - 0xd9 + unsigned))
    if (token >= 0xca && token <= 0xd3) return this.#number(token)
    if (token >= 0xc4 && token <= 0xc6) return this.#part(this.#number(token - 0xc4 + unsigned))
    if (token === 0xc2 || token === 0xc3) return token === 0xc3
    if (token === 0xc0) return null
    if (token >= 0xa0 && token < 0xc0) return this.#text(token & 31)
    if (token >= 0x90 && token < 0xa0) return this.#array(token & 15, depth)
    refuseInput('a kind of value that is not accepted')
  }

  #array(length: number, depth: number): MsgpackValue {
    if (length > 0 && depth === msgpackDepthMax) refuseInput('values nested too deeply')
    if (length > this.#bytes.length - this.at) refuseInput(endsEarly)
    const values: MsgpackValue[] = []
    for (let at = 0; at < length; at++) values.push(this.value(depth + 1))
    return values
  }

  #text(length: number): string {
    return decoder.decode(this.#part(length))
  }

  #part(length: number): Uint8Array {
    const from = this.#take(length)
    return this.#bytes.subarray(from, from + length)
  }

  #number(token: number): number {
    const [get, size] = numberKinds[token - 0xca]!
    return Number(this.#view[get](this.#take(size)))
  }

  /** Consumes `length` bytes and returns their offset. */
  #take(length: number): number {
    const from = this.at
    this.at += length
    if (this.at > this.#bytes.length) refuseInput(endsEarly)
    return from
  }
}

const endsEarly = 'bytes that end too early'
