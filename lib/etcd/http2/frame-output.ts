// What a connection sends. All frames of a turn leave in one write, which is most of what a short call costs.
import type { Duplex } from 'node:stream'
import { frameHeaderBytes, writeFrameHeader } from './frames.ts'

/** After the last byte the client has this time to end its side, too. */
const lingerMs = 1_000
/**
 * How long the answer to a ping waits before it is sent with other frames. Go clients send a ping after each response
 * unless one is unanswered, so an immediate answer would cost both sides an extra write and read for each call.
 */
const pongMs = 10
/** After this time the answer is sent alone. Most calls have been answered by then, and clients wait for seconds. */
const lonePongMs = 100

/** Marks a frame whose bytes already include its header. */
const none = -1

/** Collects the outgoing frames of one connection, and writes them together. */
export class FrameOutput {
  readonly #socket: Duplex
  /** The frames of this turn, in parallel arrays: type and flags in one number, stream, and payload. */
  #kinds: number[] = []
  #streamIds: number[] = []
  #payloads: Uint8Array[] = []
  #bytes = 0
  /** The answer to a ping that waits for other frames, since `#pongAt`. */
  #pong: Uint8Array | null = null
  #pongAt = 0
  #pongTimer: NodeJS.Timeout | null = null

  constructor(socket: Duplex) {
    this.#socket = socket
  }

  get unsentBytes(): number {
    return this.#bytes + this.#socket.writableLength
  }

  write(frame: Uint8Array): void {
    this.#add(none, 0, frame, frame.length)
  }

  /** Writes a frame whose payload is shared with other frames, or large. */
  writeFrame(type: number, flags: number, streamId: number, payload: Uint8Array): void {
    this.#add((type << 8) | flags, streamId, payload, frameHeaderBytes + payload.length)
  }

  /** Writes the answer to a ping: with the first frames after `pongMs`, or alone after `lonePongMs`. */
  writePong(frame: Uint8Array): void {
    this.#writeWaitingPong()
    this.#pong = frame
    this.#pongAt = performance.now()
    this.#pongTimer = setTimeout(() => this.#writeWaitingPong(), lonePongMs).unref()
  }

  /** Ends the connection after what is still to be sent. */
  end(): void {
    if (this.#socket.writableEnded) return
    this.#flush()
    this.#socket.end(() => setTimeout(() => this.#socket.destroy(), lingerMs).unref())
  }

  #add(kind: number, streamId: number, payload: Uint8Array, bytes: number): void {
    // After the promises that this turn settles: their answers leave together.
    if (this.#payloads.length === 0) process.nextTick(() => this.#flush())
    this.#kinds.push(kind)
    this.#streamIds.push(streamId)
    this.#payloads.push(payload)
    this.#bytes += bytes
  }

  #writeWaitingPong(): void {
    if (this.#pong === null) return
    clearTimeout(this.#pongTimer!)
    this.write(this.#pong)
    this.#pong = null
  }

  #flush(): void {
    if (this.#payloads.length === 0) return
    if (this.#pong !== null && performance.now() - this.#pongAt >= pongMs) this.#writeWaitingPong()
    const bytes = Buffer.allocUnsafe(this.#bytes)
    let at = 0
    for (let position = 0; position < this.#payloads.length; position++) {
      const [kind, payload] = [this.#kinds[position]!, this.#payloads[position]!]
      if (kind !== none)
        at = writeFrameHeader(bytes, at, kind >> 8, kind & 0xff, this.#streamIds[position]!, payload.length)
      bytes.set(payload, at)
      at += payload.length
    }
    this.#kinds = []
    this.#streamIds = []
    this.#payloads = []
    this.#bytes = 0
    if (this.#socket.writable) this.#socket.write(bytes)
  }
}
