// The responses of one connection, each sent as far as its windows and the socket take it.
import type { FrameOutput } from './frame-output.ts'
import { encodeReset, frameFlag, frameType, payloadBytesMax } from './frames.ts'
import type { Http2Stream } from './stream.ts'

export const defaultWindow = 65_535
const windowMax = 2 ** 31 - 1
/** While the socket holds more, responses wait. */
export const unsentBytesMax = 1_048_576
/**
 * A dynamic table size update to 0, which precedes the first headers. A client that allows less than the default size
 * requires such an update.
 */
const noHeaderTable = Buffer.of(0x20)

/** Applies HTTP/2 flow control to the responses of one connection. */
export class ResponseSender {
  readonly #output: FrameOutput
  readonly #ended: (stream: Http2Stream) => void
  /** Streams with data to send, in the order of their turns. */
  readonly #sending = new Set<Http2Stream>()
  #hasSentHeaders = false
  /** Bytes that the client accepts on a new stream, and on all together. */
  initialWindow = defaultWindow
  #window = defaultWindow

  /** @param ended - The response is complete. */
  constructor(output: FrameOutput, ended: (stream: Http2Stream) => void) {
    this.#output = output
    this.#ended = ended
  }

  headers(stream: Http2Stream, headers: Uint8Array, isLast: boolean): void {
    const flags = frameFlag.endHeaders | (isLast ? frameFlag.endStream : 0)
    const block = this.#hasSentHeaders ? headers : Buffer.concat([noHeaderTable, headers])
    this.#hasSentHeaders = true
    this.#output.writeFrame(frameType.headers, flags, stream.id, block)
    if (!isLast) return
    // The client need not send the rest of its request.
    if (!stream.hasEnded) this.#output.write(encodeReset(stream.id, 'none'))
    this.#ended(stream)
  }

  data(stream: Http2Stream): void {
    this.#sending.add(stream)
    this.sendNext()
  }

  remove(stream: Http2Stream): void {
    this.#sending.delete(stream)
  }

  /** The client accepts more bytes, of one stream or of all together. False if no window can be that large. */
  widen(stream: Http2Stream | null, bytes: number): boolean {
    const window = (stream === null ? this.#window : stream.sendWindow) + bytes
    if (window > windowMax) return false
    if (stream === null) this.#window = window
    else stream.sendWindow = window
    if (stream?.hasUnsent === true) this.#sending.add(stream)
    return true
  }

  /** Sends a frame of each stream that has something to send, in turn, as long as the client and the socket take it. */
  sendNext(): void {
    for (const stream of this.#sending) {
      if (this.#window <= 0 || this.#output.unsentBytes > unsentBytesMax) return
      this.#sending.delete(stream)
      const bytesMax = Math.min(payloadBytesMax, this.#window, stream.sendWindow)
      if (bytesMax <= 0 || !stream.hasUnsent) continue
      const bytes = stream.take(bytesMax)
      this.#window -= bytes.length
      stream.sendWindow -= bytes.length
      this.#output.writeFrame(frameType.data, 0, stream.id, bytes)
      // At the end of the set, where this loop gets to it again.
      if (stream.hasUnsent) this.#sending.add(stream)
      else if (stream.trailers !== null) this.headers(stream, stream.trailers, true)
      else stream.handler.drained()
    }
  }
}
