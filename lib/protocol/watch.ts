// The watch frames between clients and nodes. Frames as in `protocol/client.ts`; requests and changes are encoded
// by the state machine.
//
// From the client
//   71    watch      flags: 1 = begins at a revision after this request · 8 u32 number · 12 u32 credit in bytes
//                    16: the request, encoded by the state machine
//         A credit frame grants more credit, a cancel frame ends the watch.
// From the node
//   87    events     8 u64 revision · 16 u32 length of the changes · 20: msgpack [change, ...], all of this revision
//                    then msgpack [watch number | [watch number, position of a change, ...], ...];
//                    a number alone means all changes
//   88    entries    flags: 1 = replaces everything sent before, 2 = the last page, complete up to its revision
//                    8 u32 number · 12: a page of the current entries
//   89    progress   8: msgpack [revision, number, ...]: these watches have received all changes up to this revision
//         A refused frame (82) with the number of a watch ends it.

import { isBytes, readU32, readU64, writeU32, writeU64 } from '../base/bytes.ts'
import { clientFrameKind, malformed, packedFrame, startFrame, unpackedFrame } from './client.ts'
import { EntryReader } from './kv/read-page.ts'
import { pack } from './msgpack.ts'
import { isCount } from './msgpack-value.ts'

const watchHeaderBytes = 16
const eventsHeaderBytes = 20
const entriesHeaderBytes = 12

export interface WatchFrame {
  readonly number: number
  /** The watch begins at a revision after this request; otherwise at the revision in the request. */
  readonly fresh: boolean
  /** Bytes that the node may send before it receives more credit. */
  readonly credit: number
  readonly body: Uint8Array
}

export function writeWatch({ number, fresh, credit, body }: WatchFrame): Uint8Array {
  const frame = startFrame(clientFrameKind.watch, watchHeaderBytes, body)
  frame[5] = fresh ? 1 : 0
  writeU32(frame, 8, number)
  writeU32(frame, 12, credit)
  return frame
}

/** @throws StrettoError BAD_REQUEST */
export function readWatchFrame(frame: Uint8Array): WatchFrame {
  if (frame.length < watchHeaderBytes) throw malformed('watch')
  const body = frame.subarray(watchHeaderBytes)
  return { number: readU32(frame, 8), fresh: (frame[5]! & 1) !== 0, credit: readU32(frame, 12), body }
}

/** A watch, and the positions of the changes of one revision that it receives; null for all of them. */
export interface WatchRecipient {
  readonly number: number
  readonly positions: readonly number[] | null
}

interface WatchEvents<Change> {
  readonly revision: number
  readonly changes: readonly Change[]
  readonly receivers: readonly WatchRecipient[]
}

export function packReceivers(receivers: readonly WatchRecipient[]): Uint8Array {
  return pack(receivers.map(({ number, positions }) => (positions === null ? number : [number, ...positions])))
}

/** Encodes an events frame from the msgpack array of all `changes` and the `receivers`, which may be packed already. */
export function writeEvents(
  revision: number,
  changes: Uint8Array,
  receivers: readonly WatchRecipient[] | Uint8Array
): Uint8Array {
  const numbers = isBytes(receivers) ? receivers : packReceivers(receivers)
  const frame = startFrame(clientFrameKind.events, eventsHeaderBytes + changes.length, numbers)
  writeU64(frame, 8, revision)
  writeU32(frame, 16, changes.length)
  frame.set(changes, eventsHeaderBytes)
  return frame
}

/**
 * @param readChanges - Decodes the array of changes.
 * @throws StrettoError BAD_REQUEST
 */
export function readEvents<Change>(
  frame: Uint8Array,
  readChanges: (bytes: Uint8Array) => readonly Change[]
): WatchEvents<Change> {
  if (frame.length < eventsHeaderBytes) throw malformed('watch')
  const end = eventsHeaderBytes + readU32(frame, 16)
  if (end > frame.length) throw malformed('watch')
  const changes = readChanges(frame.subarray(eventsHeaderBytes, end))
  return { revision: readU64(frame, 8), changes, receivers: readReceivers(frame.subarray(end), changes.length) }
}

/** Without an array for all values: a client receives many thousands a second. */
function readReceivers(bytes: Uint8Array, changes: number): WatchRecipient[] {
  const reader = new EntryReader(bytes)
  const length = reader.array()
  const receivers = length === 1 ? [readReceiver(reader, changes)] : []
  while (receivers.length < length) receivers.push(readReceiver(reader, changes))
  reader.end()
  return receivers
}

function readReceiver(reader: EntryReader, changes: number): WatchRecipient {
  if (!reader.isAtArray) return { number: readCount(reader), positions: null }
  const length = reader.array() - 1
  if (length < 0) throw malformed('watch')
  const number = readCount(reader)
  const positions = Array.from({ length }, () => readCount(reader))
  if (positions.some(position => position >= changes)) throw malformed('watch')
  return { number, positions }
}

function readCount(reader: EntryReader): number {
  const value = reader.number()
  if (!isCount(value)) throw malformed('watch')
  return value
}

interface WatchEntries {
  readonly number: number
  readonly anew: boolean
  readonly last: boolean
  /** A page of a scan. */
  readonly body: Uint8Array
}

export function writeEntries({ number, anew, last, body }: WatchEntries): Uint8Array {
  const frame = startFrame(clientFrameKind.entries, entriesHeaderBytes, body)
  frame[5] = (anew ? 1 : 0) | (last ? 2 : 0)
  writeU32(frame, 8, number)
  return frame
}

/** @throws StrettoError BAD_REQUEST */
export function readEntries(frame: Uint8Array): WatchEntries {
  if (frame.length < entriesHeaderBytes) throw malformed('watch')
  const flags = frame[5]!
  const body = frame.subarray(entriesHeaderBytes)
  return { number: readU32(frame, 8), anew: (flags & 1) !== 0, last: (flags & 2) !== 0, body }
}

interface WatchProgress {
  readonly revision: number
  readonly numbers: readonly number[]
}

export function writeProgress({ revision, numbers }: WatchProgress): Uint8Array {
  return packedFrame(clientFrameKind.progress, [revision, ...numbers])
}

/** @throws StrettoError BAD_REQUEST */
export function readProgress(frame: Uint8Array): WatchProgress {
  const [revision, ...numbers] = unpackedFrame(frame)
  if (!isCount(revision) || !numbers.every(number => isCount(number))) throw malformed('watch')
  return { revision, numbers }
}
