// Byte arrays without Node's Buffer: big-endian integers, comparison, concatenation, and memory for small ones.
import { AssertionError } from './assert.ts'

/** Largest allowed value of a 64-bit field: larger integers are not exact as numbers. */
export const integerMax = Number.MAX_SAFE_INTEGER

/** Also for bytes of another context, such as a page or a test framework makes: `instanceof` fails there. */
export function isBytes(value: unknown): value is Uint8Array {
  if (value instanceof Uint8Array) return true
  return ArrayBuffer.isView(value) && (value as Uint8Array)[Symbol.toStringTag] === 'Uint8Array'
}

export function readU16(bytes: Uint8Array, at: number): number {
  return (bytes[at]! << 8) | bytes[at + 1]!
}

export function writeU16(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value >>> 8
  bytes[at + 1] = value
}

export function readU32(bytes: Uint8Array, at: number): number {
  return ((bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!) >>> 0
}

export function writeU32(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value >>> 24
  bytes[at + 1] = value >>> 16
  bytes[at + 2] = value >>> 8
  bytes[at + 3] = value
}

/** Reads a 64-bit field. Values above `integerMax` are inexact: the caller must refuse them. */
export function readU64(bytes: Uint8Array, at: number): number {
  return readU32(bytes, at) * 0x1_0000_0000 + readU32(bytes, at + 4)
}

/** True if a 64-bit field is at most `integerMax`. */
export function isExactU64(bytes: Uint8Array, at: number): boolean {
  return bytes[at] === 0 && bytes[at + 1]! < 0x20
}

export function writeU64(bytes: Uint8Array, at: number, value: number): void {
  const fits = value >= 0 && value <= integerMax
  // `assertionError` would bring the formatting of values into the bundle of a web page.
  if (!fits) throw new AssertionError(`a 64-bit field holds a safe, non-negative integer (value: ${value})`)
  writeU32(bytes, at, Math.floor(value / 0x1_0000_0000))
  writeU32(bytes, at + 4, value % 0x1_0000_0000)
}

/**
 * Compares two keys byte by byte; a prefix comes before the longer key. Returns a negative number, 0 or a positive one.
 */
export function compareBytes(a: Uint8Array, b: Uint8Array): number {
  const shared = Math.min(a.length, b.length)
  for (let at = 0; at < shared; at++) {
    const difference = a[at]! - b[at]!
    if (difference !== 0) return difference
  }
  return a.length - b.length
}

export function equalBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && compareBytes(a, b) === 0
}

export function concatBytes(parts: readonly Uint8Array[]): Uint8Array {
  let length = 0
  for (const part of parts) length += part.length
  const whole = allocPooled(length)
  let at = 0
  for (const part of parts) {
    whole.set(part, at)
    at += part.length
  }
  return whole
}

export function toHex(bytes: Uint8Array): string {
  let text = ''
  for (const byte of bytes) text += byte.toString(16).padStart(2, '0')
  return text
}

/** Decodes lower-case hexadecimal text; null for any other text. */
export function fromHex(text: string): Uint8Array | null {
  if (text.length % 2 !== 0 || !/^[0-9a-f]*$/.test(text)) return null
  return new Uint8Array(text.length / 2).map((_, at) => Number(`0x${text.slice(2 * at, 2 * at + 2)}`))
}

const chunkBytes = 16_384
/** Longer arrays get their own buffer. */
export const pooledBytesMax = 2_048

/** The buffer of the next arrays. From `at` on it contains only zeros. */
class Chunk {
  bytes = new Uint8Array(chunkBytes)
  at = 0

  /** Ensures that at least `length` bytes are free from `at` on; at most `pooledBytesMax`. */
  reserve(length: number): void {
    if (chunkBytes - this.at >= length) return
    this.bytes = new Uint8Array(chunkBytes)
    this.at = 0
  }

  /** Returns the next `length` bytes, which must have been reserved. */
  take(length: number): Uint8Array {
    const from = this.at
    this.at += length
    return this.bytes.subarray(from, this.at)
  }
}

export const bufferPool = new Chunk()

/**
 * Allocates zeroed bytes, from a shared buffer if they are few: an array with its own buffer takes ten times as long to
 * create and free. The result keeps the whole shared buffer in memory, and that buffer must never be transferred.
 */
export function allocPooled(length: number): Uint8Array {
  if (length > pooledBytesMax) return new Uint8Array(length)
  bufferPool.reserve(length)
  return bufferPool.take(length)
}

export function copyPooled(bytes: Uint8Array): Uint8Array {
  if (bytes.length > pooledBytesMax) return new Uint8Array(bytes)
  const copy = allocPooled(bytes.length)
  copy.set(bytes)
  return copy
}

/**
 * Copies bytes into a buffer of their own, as all bytes need that reach the code of an application: that code may keep,
 * change or transfer the whole buffer. The copy of a Buffer is a Buffer.
 */
export function ownCopy<Bytes extends Uint8Array>(bytes: Bytes): Bytes {
  // The `slice` of a Buffer does not copy.
  const copy: Uint8Array = Uint8Array.prototype.slice.call(bytes)
  return copy as Bytes
}

/** Returns the first key after all with this prefix, or null if there is none. Each character stands for a byte. */
export function endOfTextPrefix(prefix: string): string | null {
  let length = prefix.length
  while (length > 0 && prefix.charCodeAt(length - 1) === 0xff) length--
  if (length === 0) return null
  return prefix.slice(0, length - 1) + String.fromCharCode(prefix.charCodeAt(length - 1) + 1)
}
