// Encodes and decodes msgpack: arrays, numbers, text, bytes, booleans and null. Maps and extensions are refused before
// decoding, so no property name ever comes from outside.
import { Packr, RESERVE_START_SPACE } from 'msgpackr'
import { copyPooled } from '../base/bytes.ts'
import { refuseInput } from '../base/errors/errors.ts'
import { unpack as unpackWithoutPackage } from './msgpack-portable.ts'
import { type MsgpackValue, msgpackDepthMax } from './msgpack-value.ts'

export { type MsgpackValue, msgpackDepthMax } from './msgpack-value.ts'

const packr = new Packr({ useRecords: false, int64AsType: 'number', copyBuffers: false, mapsAsObjects: true })

/** Encodes `value` into a new buffer, with `reserve` free bytes (at most 255) before it. */
export function pack(value: MsgpackValue, reserve = 0): Uint8Array {
  const packed = reserve === 0 ? packr.pack(value) : packr.pack(value, RESERVE_START_SPACE + reserve)
  // The result is a view of a buffer that all packers of one msgpackr module share, so it is copied and its space given
  // back: msgpackr would otherwise allocate a new buffer, of several times the largest value so far, whenever it
  // reaches the end. Only this space is given back, because the application may keep results of its own before it.
  packr.position -= packed.length
  return copyPooled(packed)
}

/**
 * Decodes one value. Byte strings are views into `bytes`: copy what you keep.
 * @throws StrettoError BAD_REQUEST if `bytes` are not exactly one value of the allowed kinds, at most `msgpackDepthMax`
 * deep
 */
export function unpack(bytes: Uint8Array): MsgpackValue {
  const fault = faultOf(bytes)
  if (fault !== null) refuseInput(fault)
  if (hasByteOrderMark) return unpackWithoutPackage(bytes)
  try {
    return packr.unpack(bytes) as MsgpackValue
  } catch (cause) {
    refuseInput('undecodable bytes', { cause })
  }
}

/**
 * Number of values left at each depth of the current check: a new array for each check would cost more than the check.
 */
const left = new Uint32Array(msgpackDepthMax)

/**
 * A second result of `faultOf`, kept here so that no check allocates an object: a long string in the checked bytes
 * begins with a byte order mark. Without its native addon, msgpackr drops that mark, so replicas could decode one
 * command differently. `unpack` gives such rare input to our own decoder, the one that browsers always use.
 */
let hasByteOrderMark = false

/** Checks the tokens without decoding them. Iterative, so that nesting uses no stack. */
function faultOf(bytes: Uint8Array): string | null {
  let depth = 0
  let at = 0
  hasByteOrderMark = false
  for (;;) {
    if (at >= bytes.length) return 'bytes that end too early'
    const token = bytes[at++]!
    let children = 0
    if (scalarLengths[token]! !== varies) at += scalarLengths[token]!
    else {
      children = childrenOf(token, bytes, at)
      if (children === refused) return 'a kind of value that is not accepted'
      if (token >= 0xd9 && token <= 0xdb) hasByteOrderMark ||= isByteOrderMark(bytes, at + (1 << (token - 0xd9)))
      at += skipOf(token, bytes, at)
    }
    if (at > bytes.length) return 'bytes that end too early'
    if (children > 0) {
      if (depth === msgpackDepthMax) return 'values nested too deeply'
      if (children > bytes.length - at) return 'bytes that end too early'
      left[depth++] = children
      continue
    }
    while (depth > 0 && --left[depth - 1]! === 0) depth--
    if (depth === 0) return at === bytes.length ? null : 'bytes after the end'
  }
}

/** The length of the array at `at`, and the offset of its first value. Null if there is no array. */
export function arrayAt(bytes: Uint8Array, at: number): { readonly length: number; readonly first: number } | null {
  const token = bytes[at] ?? 0
  if (token >>> 4 !== 9 && token !== 0xdc && token !== 0xdd) return null
  return { length: childrenOf(token, bytes, at + 1), first: at + 1 + skipOf(token, bytes, at + 1) }
}

/**
 * The offset after the `count` values from `from` on, which are not decoded.
 * @throws StrettoError BAD_REQUEST if there are not that many values of the allowed kinds
 */
export function skipValues(bytes: Uint8Array, from: number, count: number): number {
  let at = from
  for (let remaining = count; remaining > 0; remaining--) {
    const token = bytes[at++] ?? 0
    if (scalarLengths[token]! !== varies) at += scalarLengths[token]!
    else {
      const children = childrenOf(token, bytes, at)
      if (children === refused) refuseInput('a kind of value that is not accepted')
      remaining += children
      at += skipOf(token, bytes, at)
    }
    if (at > bytes.length) refuseInput('bytes that end too early')
  }
  return at
}

function isByteOrderMark(bytes: Uint8Array, at: number): boolean {
  return bytes[at] === 0xef && bytes[at + 1] === 0xbb && bytes[at + 2] === 0xbf
}

/** Not the token of a scalar whose length it determines. */
const varies = 255

/** Number of bytes after the token that belong to it: small integers, short strings, null, booleans and numbers. */
const scalarLengths = new Uint8Array(256).fill(varies).fill(0, 0, 0x80).fill(0, 0xe0)
for (let length = 0; length < 32; length++) scalarLengths[0xa0 + length] = length
scalarLengths.set([0, varies, 0, 0], 0xc0)
scalarLengths.set([4, 8, 1, 2, 4, 8, 1, 2, 4, 8], 0xca)

const refused = -1

/** Number of values nested directly in this one, an array or a long scalar. */
function childrenOf(token: number, bytes: Uint8Array, at: number): number {
  if (token >= 0x90 && token <= 0x9f) return token & 15
  if (token === 0xdc) return big(bytes, at, 2)
  if (token === 0xdd) return big(bytes, at, 4)
  return (token >= 0xc4 && token <= 0xc6) || (token >= 0xd9 && token <= 0xdb) ? 0 : refused
}

/** Number of bytes after the token that belong to it, without nested values. */
function skipOf(token: number, bytes: Uint8Array, at: number): number {
  switch (token) {
    case 0xc4:
    case 0xd9:
      return 1 + big(bytes, at, 1)
    case 0xc5:
    case 0xda:
      return 2 + big(bytes, at, 2)
    case 0xc6:
    case 0xdb:
      return 4 + big(bytes, at, 4)
    case 0xdc:
      return 2
    case 0xdd:
      return 4
    default:
      return 0
  }
}

function big(bytes: Uint8Array, at: number, size: number): number {
  let value = 0
  for (let offset = 0; offset < size; offset++) value = value * 256 + (bytes[at + offset] ?? 0)
  return value
}
