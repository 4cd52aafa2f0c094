// Decodes the bytes that a process has written to a WebSocket, or to a write-ahead file of LevelDB.
import type { SystemCall } from './system-calls.ts'

/** The writes to one file or socket, joined. */
class Stream {
  readonly bytes: Buffer
  readonly #writes: readonly SystemCall[]
  #passed = 0
  #passedBytes = 0

  constructor(writes: readonly SystemCall[]) {
    this.#writes = writes
    this.bytes = Buffer.concat(writes.map(({ bytes }) => bytes))
  }

  /** Returns the write that has the last byte before `end`, which must not fall from call to call. */
  writeBefore(end: number): SystemCall {
    while (this.#passedBytes < end) this.#passedBytes += this.#writes[this.#passed++]!.bytes.length
    return this.#writes[this.#passed - 1]!
  }
}

export interface SentMessage {
  readonly subprotocol: string
  readonly bytes: Uint8Array
  /** The call that has completed the message. */
  readonly write: SystemCall
}

const wholeBinaryMessage = 0x82

/** Returns the binary messages (RFC 6455, section 5.2); none if the socket is not a WebSocket. */
export function* messagesIn(writes: readonly SystemCall[]): Generator<SentMessage> {
  const stream = new Stream(writes)
  const { bytes } = stream
  let at = bytes.indexOf('\r\n\r\n') + 4
  const subprotocol = /^sec-websocket-protocol: *([\w.-]+)/im.exec(bytes.toString('latin1', 0, at))?.[1]
  if (subprotocol === undefined) return
  while (at + 2 <= bytes.length) {
    const shortLength = bytes[at + 1]! & 0x7f
    const maskAt = at + ({ 126: 4, 127: 10 }[shortLength] ?? 2)
    const start = maskAt + (bytes[at + 1]! & 0x80 ? 4 : 0)
    if (start > bytes.length) return
    const lengthBytes = Math.min(maskAt - at - 2, 4)
    const end = start + (lengthBytes === 0 ? shortLength : bytes.readUIntBE(maskAt - lengthBytes, lengthBytes))
    if (end > bytes.length) return
    if (bytes[at] === wholeBinaryMessage) {
      const payload = new Uint8Array(bytes.subarray(start, end))
      const unmasked = start === maskAt ? payload : payload.map((byte, offset) => byte ^ bytes[maskAt + (offset % 4)]!)
      yield { subprotocol, bytes: unmasked, write: stream.writeBefore(end) }
    }
    at = end
  }
}

export interface WrittenBatch {
  /** The value of a deletion is null. */
  readonly rows: readonly { readonly key: Buffer; readonly value: Buffer | null }[]
  /** The call that has completed the batch. */
  readonly write: SystemCall
}

const pageBytes = 32_768
/** A checksum of four bytes, the length in two, and the type. */
const fragmentHeaderBytes = 7
const fragmentType = { whole: 1, last: 4 }
const batchHeaderBytes = 12

/** LevelDB divides each batch into fragments, none of which crosses the end of a page. */
export function* batchesIn(writes: readonly SystemCall[]): Generator<WrittenBatch> {
  const stream = new Stream(writes)
  const { bytes } = stream
  const fragments: Buffer[] = []
  for (let at = 0; at + fragmentHeaderBytes <= bytes.length; ) {
    const type = bytes[at + 6]
    const end = at + fragmentHeaderBytes + bytes.readUInt16LE(at + 4)
    if (end > bytes.length) return
    fragments.push(bytes.subarray(at + fragmentHeaderBytes, end))
    if (type === fragmentType.whole || type === fragmentType.last)
      yield { rows: [...rowsIn(Buffer.concat(fragments.splice(0)))], write: stream.writeBefore(end) }
    const left = pageBytes - (end % pageBytes)
    at = left < fragmentHeaderBytes ? end + left : end
  }
}

function* rowsIn(batch: Buffer): Generator<WrittenBatch['rows'][number]> {
  let at = batchHeaderBytes
  const varint = (): number => {
    const byte = batch[at++]!
    return byte < 0x80 ? byte : byte - 0x80 + 0x80 * varint()
  }
  const field = (): Buffer => {
    const length = varint()
    at += length
    return batch.subarray(at - length, at)
  }
  while (at < batch.length) {
    const isPut = batch[at++] === 1
    yield { key: field(), value: isPut ? field() : null }
  }
}
