// The messages of one call, and what it knows of its caller.
import { type RequestMemory, smallRequestBytes } from '../../base/request-memory.ts'
import { type CallContext, requestBytesMax } from '../endpoint.ts'
import { EtcdError } from '../errors.ts'
import type { Http2Stream, StreamHandler } from '../http2/stream.ts'
import { FrameReader, grpcPrefixBytes } from '../wire/grpc-frames.ts'
import type { UnsentRequests } from './unsent-requests.ts'

/** One gRPC call on the server's side. */
export class GrpcCall implements CallContext, StreamHandler {
  readonly timeout: number
  readonly isSecure: boolean
  readonly #stream: Http2Stream
  readonly #frames = new FrameReader(requestBytesMax)
  readonly #memory: RequestMemory
  readonly #unsent: UnsentRequests
  /** Ends the reservation for a large message; null if there is none. */
  #release: (() => void) | null = null
  /** The memory for the large message is there. */
  #hasMemory = false
  #wakeReader: (() => void) | null = null
  /** Resolves when everything is sent. */
  #drained: { readonly promise: Promise<void>; readonly resolve: () => void } | null = null
  /** Few calls ask for their signal. */
  #ended: AbortController | null = null

  constructor(stream: Http2Stream, timeout: number, isSecure: boolean, memory: RequestMemory, unsent: UnsentRequests) {
    this.#stream = stream
    this.#memory = memory
    this.#unsent = unsent
    unsent.add(this, stream.headers)
    this.timeout = timeout
    this.isSecure = isSecure
  }

  get signal(): AbortSignal {
    this.#ended ??= new AbortController()
    if (this.#stream.isClosed) this.#ended.abort()
    return this.#ended.signal
  }

  data(chunk: Buffer): void {
    this.#frames.add(chunk)
    this.#receiveMessage()
    this.#wakeReader?.()
  }

  /** The bytes still to come of a request with one message. Until its length is known, it counts as a small one. */
  get unsentBytes(): number {
    return Math.max(0, (this.#frames.messageBytes || smallRequestBytes) - this.#stream.heldBytes)
  }

  /** Lets the client send the whole next message, a large one when there is memory for it. */
  #receiveMessage(): void {
    const { messageBytes } = this.#frames
    if (messageBytes <= this.#stream.receivableBytes) return
    if (this.#hasMemory) return this.#stream.receiveUpTo(messageBytes)
    this.#release ??= this.#memory.reserve(messageBytes, () => {
      this.#hasMemory = true
      this.#stream.receiveUpTo(messageBytes)
    })
  }

  /** The call no longer holds its large message. */
  release(): void {
    this.#release?.()
    this.#release = null
    this.#hasMemory = false
  }

  end(): void {
    this.#unsent.delete(this)
    this.#wakeReader?.()
  }

  drained(): void {
    this.#drained?.resolve()
    this.#drained = null
  }

  closed(): void {
    this.#ended?.abort()
    // A request that waits for its login is not served after its caller has left, and holds no memory.
    this.#frames.clear()
    this.end()
    this.drained()
  }

  /**
   * The only message of a request, once it is complete. Rejects with an EtcdError if there is none, or if it is too
   * large or compressed.
   */
  async message(): Promise<Uint8Array> {
    const message = await this.#next()
    if (message === null) throw new EtcdError('invalidArgument', 'the call has no request')
    return message
  }

  /** All messages until the caller sends no more. @throws EtcdError for a message that is too large or compressed */
  async *messages(): AsyncGenerator<Uint8Array> {
    for (let message = await this.#next(); message !== null; message = await this.#next()) {
      this.release()
      // It may have come together with this one.
      this.#receiveMessage()
      yield message
    }
  }

  /** Sends a message with its prefix. Resolves when the connection can take the next one. */
  send(message: Uint8Array): Promise<void> {
    this.#stream.write(message)
    if (!this.#stream.hasUnsent) return sent
    if (this.#drained === null) {
      let resolve = (): void => {}
      const promise = new Promise<void>(go => {
        resolve = go
      })
      this.#drained = { promise, resolve }
    }
    return this.#drained.promise
  }

  /** The next message; null while it is not complete. @throws EtcdError */
  take(): Uint8Array | null {
    const message = this.#frames.next()
    if (message !== null) this.#stream.consumed(grpcPrefixBytes + message.length)
    return message
  }

  async #next(): Promise<Uint8Array | null> {
    for (;;) {
      const message = this.take()
      if (message !== null) return message
      if (this.#stream.hasEnded || this.#stream.isClosed) return null
      await new Promise<void>(resolve => {
        this.#wakeReader = resolve
      })
    }
  }
}

const sent = Promise.resolve()
