// The link between the client of `startStore` and its node in another thread. Each link has its own message channel.
//
// A message port has no backpressure. So both ends count in shared memory how many bytes the application has not
// received yet. The node sees that number as `buffered`, as it does for a socket, and stops sending to an application
// that is blocked. In the other direction, the client's flow control limits the requests in progress.
//
// Besides the client protocol, the link carries direct queries (`answerOwn`), a shortcut for reads from this node.
import type { MessagePort } from 'node:worker_threads'
import { isBytes } from '../../base/bytes.ts'
import { type Cancel, type Done, type Env, failCallback } from '../../base/env.ts'
import { StrettoError } from '../../base/errors.ts'
import { freeBytes } from '../../base/process/free-bytes.ts'
import type { Guard } from '../../base/process/guard.ts'
import { Queue } from '../../base/queue.ts'
import type { ClientLink, ClientLinkHandler, Closed, Link } from '../../network/net.ts'
import type { OwnReply } from '../../server/clients/client-reads.ts'
import { clientServiceLimits } from '../../server/clients/client-service-parts.ts'
import type { OwnNode, OwnReads } from '../../server/clients/own-node-net.ts'
import type { SharedCounter } from './messages.ts'

/** Bytes are a message of the client protocol. An array is a query for `answerOwn`, with a number for its answer. */
type ToNodeEnd = Uint8Array | 'close' | readonly [number: number, frame: Uint8Array]
/**
 * The result of a direct query. It is `declined` if the shortcut is not available now, and `failed` if the read has
 * failed or timed out. In both cases the client sends the query again in the usual way.
 */
type OwnAnswer = OwnReply | 'declined' | 'failed'
type ToClientEnd = Uint8Array | 'open' | 'close' | readonly [number: number, answer: OwnAnswer]

/**
 * A query without an answer fails after one or two of these intervals, and the client sends it to any node. The node
 * has a timeout of its own, so this matters only while its thread hangs.
 */
const sweepMs = 250
const closedByUs: Closed = { by: 'us', reason: 'closed by this side' }
const closedByThem: Closed = { by: 'them', reason: 'closed by the other side' }

/** The end of the link in the thread of the application. */
export class PortClientLink implements ClientLink, OwnReads {
  readonly #env: Env
  readonly #port: MessagePort
  readonly #unreadBytes: SharedCounter
  readonly #handler: ClientLinkHandler
  #state: 'dialling' | 'open' | 'closed' = 'dialling'
  /** The pending queries by number, in ascending order. */
  readonly #queries = new Map<number, Done<OwnReply | null>>()
  #lastNumber = 0
  #cancelSweep: Cancel | null = null

  constructor(env: Env, guard: Guard, port: MessagePort, unreadBytes: SharedCounter, handler: ClientLinkHandler) {
    this.#env = env
    this.#port = port
    this.#unreadBytes = unreadBytes
    this.#handler = handler
    const close = (): void => this.close()
    port.on('message', (message: ToClientEnd) => guard(() => this.#receive(message), close))
  }

  get isClosed(): boolean {
    return this.#state === 'closed'
  }

  send(bytes: Uint8Array): void {
    if (this.#state === 'open') this.#post(withoutSurroundings(bytes))
  }

  free(bytes: Uint8Array): void {
    freeBytes(bytes)
  }

  answerOwn(frame: Uint8Array, done: Done<OwnReply | null>): boolean {
    if (this.#state !== 'open') return false
    this.#queries.set(++this.#lastNumber, done)
    this.#post([this.#lastNumber, withoutSurroundings(frame)])
    if (this.#cancelSweep === null) this.#sweepLater()
    return true
  }

  close(): void {
    this.end(closedByUs)
  }

  /** Closes the link for this reason. The client sends its open queries again. */
  end(closed: Closed): void {
    if (this.isClosed) return
    this.#state = 'closed'
    this.#cancelSweep?.()
    this.#post('close')
    this.#port.close()
    this.#env.defer(() => {
      this.#handler.closed(closed)
      for (const number of this.#queries.keys()) this.#settle(number, 'declined')
    })
  }

  #post(message: ToNodeEnd): void {
    this.#port.postMessage(message)
  }

  #receive(message: ToClientEnd): void {
    if (this.isClosed) return
    if (isBytes(message)) {
      Atomics.sub(this.#unreadBytes, 0, message.length)
      this.#handler.message(message)
    } else if (message === 'open') {
      this.#state = 'open'
      this.#handler.open(this)
    } else if (message === 'close') this.end(closedByThem)
    else {
      const [number, answer] = message
      if (typeof answer === 'object') Atomics.sub(this.#unreadBytes, 0, answer.body.length)
      this.#settle(number, answer)
    }
  }

  #settle(number: number, answer: OwnAnswer): void {
    const done = this.#queries.get(number)
    if (done === undefined) return
    this.#queries.delete(number)
    if (answer === 'failed') failCallback(done, notAnsweredError())
    else done(null, answer === 'declined' ? null : answer)
  }

  #sweepLater(): void {
    const lastNumber = this.#lastNumber
    const sweep = (): void => {
      if (this.isClosed) return
      for (const number of this.#queries.keys()) if (number <= lastNumber) this.#settle(number, 'failed')
      if (this.#queries.size > 0) this.#sweepLater()
      else this.#cancelSweep = null
    }
    // The sweep is deferred so that waiting answers are received first. After the application has blocked its event
    // loop, timers fire before messages are delivered.
    this.#cancelSweep = this.#env.after(sweepMs, () => this.#env.defer(sweep))
  }
}

/** The end of the link in the thread of the node. */
export class PortNodeLink implements Link {
  readonly remote = 'own'
  readonly #env: Env
  readonly #guard: Guard
  readonly #port: MessagePort
  readonly #unreadBytes: SharedCounter
  readonly #connection: ReturnType<OwnNode['accept']>
  /** Messages that have arrived while the link is paused. */
  readonly #held = new Queue<Uint8Array>()
  #pauses = 0
  #isClosed = false

  constructor(env: Env, node: Pick<OwnNode, 'guard' | 'accept'>, port: MessagePort, unreadBytes: SharedCounter) {
    this.#env = env
    this.#guard = node.guard
    this.#port = port
    this.#unreadBytes = unreadBytes
    this.#post('open')
    this.#connection = node.accept(this)
    port.on('message', (message: ToNodeEnd) => this.guard(() => this.#receive(message)))
  }

  get buffered(): number {
    return Atomics.load(this.#unreadBytes, 0)
  }

  send(bytes: Uint8Array): void {
    if (this.#isClosed) return
    Atomics.add(this.#unreadBytes, 0, bytes.length)
    this.#post(withoutSurroundings(bytes))
  }

  pause(): void {
    this.#pauses++
  }

  resume(): void {
    if (--this.#pauses === 0 && this.#held.length > 0) this.#env.defer(() => this.guard(() => this.#deliverHeld()))
  }

  close(): void {
    this.#end(closedByUs)
  }

  guard(handle: () => unknown): void {
    this.#guard(handle, () => this.close())
  }

  #post(message: ToClientEnd): void {
    this.#port.postMessage(message)
  }

  #receive(message: ToNodeEnd): void {
    if (this.#isClosed) return
    if (isBytes(message)) {
      this.#held.push(message)
      this.#deliverHeld()
    } else if (message === 'close') this.#end(closedByThem)
    else this.#answer(...message)
  }

  #deliverHeld(): void {
    while (this.#pauses === 0 && this.#held.length > 0) this.#connection.message(this.#held.shift()!)
  }

  /**
   * Answers a direct query. Such answers bypass the connection's outbox, which provides the backpressure. So the query
   * is declined while the application has too many unread bytes.
   */
  #answer(number: number, frame: Uint8Array): void {
    const isAsked = this.#connection.answerOwn(frame, (error, reply) => {
      if (this.#isClosed) return
      if (error !== null) return this.#post([number, 'failed'])
      if (this.buffered > clientServiceLimits.pauseBytes) return this.#post([number, 'declined'])
      Atomics.add(this.#unreadBytes, 0, reply.body.length)
      this.#post([number, { ...reply, body: withoutSurroundings(reply.body) }])
    })
    if (!isAsked) this.#post([number, 'declined'])
  }

  #end(closed: Closed): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#held.clear()
    this.#post('close')
    this.#port.close()
    this.#env.defer(() => this.#connection.closed(closed))
  }
}

function notAnsweredError(): StrettoError {
  return new StrettoError('UNAVAILABLE', 'the own node has not answered', { fate: 'not-applied' })
}

/** Gives a view a buffer of its own. A port would otherwise copy the whole underlying buffer, often a large pool. */
function withoutSurroundings(bytes: Uint8Array): Uint8Array {
  return bytes.length === bytes.buffer.byteLength ? bytes : new Uint8Array(bytes)
}
