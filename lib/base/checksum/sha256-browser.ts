// Replaces `sha256.ts` in browsers, as FIPS 180-4 defines it. A page without TLS has no `crypto.subtle`.
import { readU32, writeU32, writeU64 } from '../bytes.ts'

const blockBytes = 64
const primes: number[] = []
for (let number = 2; primes.length < 64; number++) if (primes.every(prime => number % prime !== 0)) primes.push(number)

/** The standard defines its constants as the first 32 bits of the fractions of these roots. */
const initialState = Int32Array.from(primes.slice(0, 8), prime => (Math.sqrt(prime) % 1) * 2 ** 32)
const roundConstants = Int32Array.from(primes, prime => (Math.cbrt(prime) % 1) * 2 ** 32)
const words = new Int32Array(64)

export function sha256(message: Uint8Array): Uint8Array {
  const padded = new Uint8Array(Math.ceil((message.length + 9) / blockBytes) * blockBytes)
  padded.set(message)
  padded[message.length] = 0x80
  writeU64(padded, padded.length - 8, 8 * message.length)
  const state = initialState.slice()
  for (let at = 0; at < padded.length; at += blockBytes) addBlock(state, padded, at)
  const digest = new Uint8Array(32)
  for (let at = 0; at < 8; at++) writeU32(digest, 4 * at, state[at]!)
  return digest
}

function addBlock(state: Int32Array, bytes: Uint8Array, from: number): void {
  for (let at = 0; at < 16; at++) words[at] = readU32(bytes, from + 4 * at)
  for (let at = 16; at < 64; at++) {
    const [early, late] = [words[at - 15]!, words[at - 2]!]
    const mixedEarly = rotated(early, 7) ^ rotated(early, 18) ^ (early >>> 3)
    const mixedLate = rotated(late, 17) ^ rotated(late, 19) ^ (late >>> 10)
    words[at] = words[at - 16]! + mixedEarly + words[at - 7]! + mixedLate
  }
  let [a = 0, b = 0, c = 0, d = 0, e = 0, f = 0, g = 0, h = 0] = state
  for (let at = 0; at < 64; at++) {
    const choice = (e & f) ^ (~e & g)
    const first = h + (rotated(e, 6) ^ rotated(e, 11) ^ rotated(e, 25)) + choice + roundConstants[at]! + words[at]!
    const second = (rotated(a, 2) ^ rotated(a, 13) ^ rotated(a, 22)) + ((a & b) ^ (a & c) ^ (b & c))
    h = g
    g = f
    f = e
    e = (d + first) | 0
    d = c
    c = b
    b = a
    a = (first + second) | 0
  }
  state.set([a, b, c, d, e, f, g, h].map((word, at) => state[at]! + word))
}

function rotated(word: number, bits: number): number {
  return (word >>> bits) | (word << (32 - bits))
}
