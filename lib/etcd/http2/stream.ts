// One request on a connection of HTTP/2, and its response.
import type { IncomingHttpHeaders } from 'node:http'
import { smallRequestBytes } from '../../base/request-memory.ts'
import type { FrameOutput } from './frame-output.ts'
import { encodeWindowUpdate } from './frames.ts'
import type { HeldBytes } from './held-bytes.ts'

/** Bytes that a client may send on a new stream, see `Http2Stream.receiveUpTo`. */
export const streamWindow = smallRequestBytes

/** Gets what happens on a stream. */
export interface StreamHandler {
  /** Has to call `consumed` when it no longer holds these bytes. */
  data(chunk: Buffer): void
  /** The client has sent everything. */
  end(): void
  /** Everything that was written has been sent. */
  drained(): void
  /** The stream is over: it has ended, the client has cancelled it, or the connection is lost. */
  closed(): void
}

/** The connection of a stream. */
export interface StreamOwner {
  readonly output: FrameOutput
  readonly held: HeldBytes
  readonly responses: {
    headers(stream: Http2Stream, block: Uint8Array, isLast: boolean): void
    /** Sends what waits in the stream, as far as the client accepts it. */
    data(stream: Http2Stream): void
  }
  /** The request is answered. */
  served(stream: Http2Stream): void
  keepOpen(stream: Http2Stream): boolean
  refuse(stream: Http2Stream): void
}

/** The handler of a request until it is given a real one. */
const noHandler: StreamHandler = { data: () => {}, end: () => {}, drained: () => {}, closed: () => {} }

/** The buffers and flow-control windows of one HTTP/2 stream. */
export class Http2Stream {
  readonly id: number
  readonly headers: IncomingHttpHeaders
  handler = noHandler
  isClosed = false
  /** The client has sent everything. */
  hasEnded = false
  hasResponded = false
  /** It stays open, see `keepOpen`. */
  isLasting = false
  /** Bytes that the client accepts; below 0 after it has reduced them. */
  sendWindow: number
  /** Bytes that the client may send. */
  receiveWindow = streamWindow
  /** Received, and not consumed yet. */
  heldBytes = 0
  readonly #owner: StreamOwner
  readonly #unsent: Uint8Array[] = []
  #sentCount = 0
  #trailers: Uint8Array | null = null
  #isServed = false

  constructor(owner: StreamOwner, id: number, headers: IncomingHttpHeaders, sendWindow: number) {
    this.#owner = owner
    this.id = id
    this.headers = headers
    this.sendWindow = sendWindow
  }

  /**
   * Marks the request as long-lived, so that it does not count against the limit of concurrent requests. Returns false
   * if the connection has too many long-lived ones.
   */
  keepOpen(): boolean {
    return this.isClosed || this.#owner.keepOpen(this)
  }

  /** Begins the response. `block`: from `encodeHeaders`. */
  respond(block: Uint8Array): void {
    if (this.isClosed) return
    this.hasResponded = true
    this.#owner.responses.headers(this, block, false)
  }

  write(bytes: Uint8Array): void {
    // After the end, more would keep the trailers from a slow client.
    if (this.isClosed || this.#isServed || bytes.length === 0) return
    this.#unsent.push(bytes)
    this.#owner.responses.data(this)
  }

  /** Ends the response with these headers. Every request has to be ended, also one whose stream is closed. */
  end(trailers: Uint8Array): void {
    if (this.#isServed) return
    this.#isServed = true
    this.#owner.served(this)
    if (this.isClosed) return
    this.#trailers = trailers
    if (this.#unsent.length === 0) this.#owner.responses.headers(this, trailers, true)
  }

  /** Ends a response whose client accepts no more of it. */
  abandon(trailers: Uint8Array): void {
    if (!this.isClosed) this.#owner.responses.headers(this, trailers, true)
  }

  /** Ends the request, because the client asks for too much. */
  refuse(): void {
    this.#owner.refuse(this)
  }

  consumed(bytes: number): void {
    if (this.isClosed) return
    this.#owner.held.remove(this, bytes)
    // A small message costs no frame of its own.
    if (this.receivableBytes <= streamWindow / 2) this.receiveUpTo(streamWindow)
  }

  /** Bytes that the stream will hold if the client sends all that it may, and none are consumed. */
  get receivableBytes(): number {
    return this.heldBytes + this.receiveWindow
  }

  /** Lets the client send until the stream holds `bytes`, for a message that is larger than the window. */
  receiveUpTo(bytes: number): void {
    const more = bytes - this.receivableBytes
    if (this.isClosed || this.hasEnded || more <= 0) return
    this.receiveWindow += more
    this.#owner.output.write(encodeWindowUpdate(this.id, more))
  }

  get hasUnsent(): boolean {
    return this.#unsent.length > 0
  }

  /** Pieces that were sent so far. */
  get sentCount(): number {
    return this.#sentCount
  }

  /** The trailers of the response; null until it has ended. */
  get trailers(): Uint8Array | null {
    return this.#trailers
  }

  /** Takes the next bytes to send. */
  take(bytesMax: number): Uint8Array {
    this.#sentCount++
    const first = this.#unsent[0]!
    if (first.length <= bytesMax) {
      this.#unsent.shift()
      return first
    }
    this.#unsent[0] = first.subarray(bytesMax)
    return first.subarray(0, bytesMax)
  }

  close(): void {
    if (this.isClosed) return
    this.isClosed = true
    this.#unsent.length = 0
    this.handler.closed()
  }
}
