// Delays responses for Node's own HTTP/2 client while it has much to send.
//
// That client resets a stream whose response arrives while more than 10 MB of its requests are unsent. gRPC libraries
// raise that limit or have none, and their responses must not wait, or small calls would take as long as large ones. A
// header distinguishes the two: gRPC asks each library to name itself, and Node's client sends no name.
import type { IncomingHttpHeaders } from 'node:http'

/** Below the limit of Node's client, which also counts other memory. */
const unsentBytesMax = 8_388_608
/**
 * A client can stop in the middle of its requests. After this time in which none was completed, it gets its answers.
 */
const stalledMs = 7_000

interface Sender {
  /** Bytes of the request that have not arrived. */
  readonly unsentBytes: number
}

/** The requests of one connection that are not complete. */
export class UnsentRequests {
  readonly #senders = new Set<Sender>()
  /** Answers that wait, each as the function that sends it. */
  #waiting: (() => void)[] = []
  #timer: NodeJS.Timeout | null = null

  /** Call `delete` when the request is complete, or will have no end. */
  add(sender: Sender, headers: IncomingHttpHeaders): void {
    if (headers['user-agent'] === undefined) this.#senders.add(sender)
  }

  delete(sender: Sender): void {
    if (!this.#senders.delete(sender) || this.#waiting.length === 0) return
    if (this.#isLarge) this.#timer?.refresh()
    else this.#answer()
  }

  /** Null if the client can receive an answer now. Otherwise the promise resolves when it can. */
  allowAnswer(): Promise<void> | null {
    if (!this.#isLarge) return null
    this.#timer ??= setTimeout(() => this.#answer(), stalledMs).unref()
    return new Promise<void>(resolve => this.#waiting.push(resolve))
  }

  #answer(): void {
    if (this.#timer !== null) clearTimeout(this.#timer)
    this.#timer = null
    for (const send of this.#waiting.splice(0)) send()
  }

  get #isLarge(): boolean {
    let bytes = 0
    for (const { unsentBytes } of this.#senders) bytes += unsentBytes
    return bytes > unsentBytesMax
  }
}
