// The bytes that all connections hold of requests which are not complete, or not read yet.
/**
 * Beyond this limit, the oldest incomplete request is ended. Large requests wait for memory and small ones complete
 * quickly, so only clients that stall in the middle of very many requests reach it.
 */
const bytesMax = 268_435_456

/** A stream, and the bytes that are held for it. */
interface Holder {
  heldBytes: number
  /** Ends the request. */
  refuse(): void
}

/** Counts the request bytes that connections buffer, against a shared limit. */
export class HeldBytes {
  readonly #bytesMax: number
  #bytes = 0
  /** Oldest first. */
  readonly #streams = new Set<Holder>()

  constructor(max = bytesMax) {
    this.#bytesMax = max
  }

  add(stream: Holder, bytes: number): void {
    stream.heldBytes += bytes
    this.#bytes += bytes
    this.#streams.add(stream)
    if (this.#bytes > this.#bytesMax) for (const oldest of this.#streams) return oldest.refuse()
  }

  /** They were read, or the stream has ended. */
  remove(stream: Holder, bytes: number): void {
    stream.heldBytes -= bytes
    this.#bytes -= bytes
    if (stream.heldBytes === 0) this.#streams.delete(stream)
  }
}
