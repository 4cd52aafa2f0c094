// The keys that stretto keeps for itself: those of locks, semaphores, elections and job queues.
//
// They lie in the namespace that created them, as `<namespace>\0<kind>\0<name>\0<rest>`. Clients of all releases must
// find a lock in the same place, so the keys cannot move out of the way. Typed namespaces leave them out instead:
//
// - Where the client receives the keys (ranges, watches), it drops the reserved ones, at any depth. So does a node
//   that counts keys.
// - Where a node evaluates a range (deletions, comparisons), the client splits the range around the reserved keys of
//   the namespace. It cannot know which namespaces are nested in the range, so their reserved keys stay in it.
import { compareBytes, concatBytes } from '../../base/bytes.ts'
import { refuseInput } from '../../base/errors/errors.ts'
import { type KeyRange, keyBytesMax, reservedKeyPattern, reservedKinds } from '../../protocol/kv/fields.ts'

/** Adjacent keys that a namespace leaves out, such as those of one lock, semaphore, election or queue. */
export interface HiddenRange extends KeyRange {
  readonly to: Uint8Array
}

/** Returns the hidden range that contains a whole key, or null. A string has one character for each byte. */
export type HiddenRangeOf = (key: string | Uint8Array) => HiddenRange | null

/** Finds the keys below one record. A node that is to leave them out gets the pattern of the records. */
export type NestedRangeOf = HiddenRangeOf & { readonly recordPattern: readonly Uint8Array[] }

/** The receipts of `undo` lie among the keys of locks, so that typed namespaces leave them out. */
export const undoPrefix = '\0lock\0stretto-undo\0'

/** The prefix of the keys of a lock, semaphore, election or queue. @throws StrettoError BAD_REQUEST */
export function reservedPrefix(kind: string, name: string): string {
  if (typeof name === 'string' && name !== '' && !name.includes('\0')) return `\0${kind}\0${name}\0`
  refuseInput(`the name of a ${kind} must be a non-empty string without the character 0`)
}

/** The reserved range that contains a key; null for a key of the user. `key`: its bytes, or one character for each. */
export function reservedRangeOf(key: string | Uint8Array): HiddenRange | null {
  const isText = typeof key === 'string'
  if (!(isText ? key.includes('\0') : key.includes(0))) return null
  const found = reservedKeyPattern.exec(isText ? key : String.fromCharCode(...key))
  return found === null ? null : rangeOfPrefix(bytesOf(found.input.slice(0, found.index + found[0].length)))
}

/** Whether a range lies within one lock, semaphore, election or queue. A caller that names such a range means it. */
export function isReservedRange({ from, to }: KeyRange): boolean {
  const reserved = reservedRangeOf(from)
  return reserved !== null && to !== null && compareBytes(to, reserved.to) <= 0
}

/** The parts of a range, in order, that remain without the reserved keys of the namespace `prefix`. */
export function splitAroundReserved(range: KeyRange, prefix: Uint8Array): KeyRange[] {
  const parts: KeyRange[] = []
  let { from } = range
  for (const kind of reservedKinds) {
    const reserved = rangeOfPrefix(concatBytes([prefix, bytesOf(`\0${kind}\0`)]))
    if (range.to !== null && compareBytes(range.to, reserved.to) < 0) break
    if (compareBytes(from, reserved.from) > 0 || reserved.to.length > keyBytesMax) continue
    parts.push({ from, to: reserved.from })
    from = reserved.to
  }
  return [...parts, { from, to: range.to }]
}

/** `prefix` ends with a zero byte. */
function rangeOfPrefix(prefix: Uint8Array): HiddenRange {
  return { from: prefix, to: Uint8Array.from(prefix).fill(1, -1) }
}

function bytesOf(text: string): Uint8Array {
  return Uint8Array.from(text, character => character.charCodeAt(0))
}
