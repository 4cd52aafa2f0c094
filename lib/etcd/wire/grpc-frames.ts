// gRPC messages on a stream of HTTP/2: each begins with a flag for compression and its length.
import { EtcdError, unimplemented } from '../errors.ts'
import type { ProtobufMessage } from './protobuf.ts'

export const grpcPrefixBytes = 5

/** The value as a message with its prefix. */
export function frameOf<T extends object>(message: ProtobufMessage<T>, value: Partial<T>): Buffer {
  const frame = message.encode(value, grpcPrefixBytes)
  frame[0] = 0
  frame.writeUInt32BE(frame.length - grpcPrefixBytes, 1)
  return frame
}

const nothing = Buffer.alloc(0)

/**
 * Splits the chunks of a stream into messages. It parses on demand, so many small messages cost no
 * more than a large one.
 */
export class FrameReader {
  /** The size limit of a message, including its prefix. */
  readonly #messageBytesMax: number
  /** What is held stands between `#start` and `#end`. */
  #bytes: Buffer = nothing
  #start = 0
  #end = 0

  constructor(messageBytesMax = Number.POSITIVE_INFINITY) {
    this.#messageBytesMax = messageBytesMax
  }

  add(chunk: Buffer): void {
    const length = this.#end - this.#start
    if (length === 0) return this.#hold(chunk, chunk.length)
    if (this.#end + chunk.length > this.#bytes.length) {
      const larger = Buffer.allocUnsafeSlow(2 * (length + chunk.length))
      this.#bytes.copy(larger, 0, this.#start, this.#end)
      this.#hold(larger, length)
    }
    this.#bytes.set(chunk, this.#end)
    this.#end += chunk.length
  }

  /** The next message; null while it is not complete. @throws EtcdError for one that is too large or compressed */
  next(): Uint8Array | null {
    const start = this.#start + grpcPrefixBytes
    if (start > this.#end) return null
    if (this.#bytes[this.#start] !== 0) throw unimplemented('compressed messages')
    const end = start + this.#bytes.readUInt32BE(start - 4)
    if (end - this.#start > this.#messageBytesMax)
      throw new EtcdError('resourceExhausted', 'etcdserver: request is too large', 'TOO_LARGE')
    if (end > this.#end) return null
    const message = this.#bytes.subarray(start, end)
    if (end === this.#end) this.clear()
    else this.#start = end
    return message
  }

  /** Bytes of the next message, with its prefix; 0 while its length is unknown, or too large. */
  get messageBytes(): number {
    if (this.#start + grpcPrefixBytes > this.#end) return 0
    const bytes = grpcPrefixBytes + this.#bytes.readUInt32BE(this.#start + 1)
    return bytes > this.#messageBytesMax ? 0 : bytes
  }

  clear(): void {
    this.#hold(nothing, 0)
  }

  #hold(bytes: Buffer, length: number): void {
    this.#bytes = bytes
    this.#start = 0
    this.#end = length
  }
}
