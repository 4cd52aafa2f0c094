// The load of client connections: the requests that are not answered yet, with their cost and, if they are
// large, their memory.
//
// A node grants each connection a window, which is the cost that it may have unanswered. All windows together are what
// the node answers in `windowMs`, so a request waits here for about that time. Each answer tells the client its window,
// and the client keeps other calls in its own queue. Shares that others do not use are added to the window. The node
// stops reading from a client that sends more.
import { readU16 } from '../../base/bytes.ts'
import type { Cancel, Env } from '../../base/env.ts'
import type { RequestMemory } from '../../base/request-memory.ts'
import type { Link } from '../../network/net.ts'
import { callCost, clientMessageBytesMax, type QueryFrame } from '../../protocol/client.ts'
import { commandOffset } from '../../protocol/record.ts'
import type { ClientServiceLimits } from './client-service-parts.ts'

/** The node measures in spans of this length what it answers, and who asks. */
const spanMs = 100
/** Weight of the newest span. */
const newestWeight = 0.3
/** A connection has a share for this many spans after its last request. */
const activeSpans = 10
/** Cost of each byte of a query besides its result, because each key needs a lookup. */
const queryByteCost = 16
/** A scan is charged for one page while it waits for its read index. */
const scanCost = 65_536
/**
 * The usual lower bound of the windows assumes that a call takes microseconds. Rules can take a thousand times as long,
 * and that many of them would all time out while they wait at the leader.
 */
const ruleWindowsCostMin = 8 * callCost
/**
 * The interval of keep-alive messages while a large request arrives. A client leaves after 3 s of silence, and its own
 * pings are queued behind that request.
 */
const signOfLifeMs = 1_000

/** Cost of a frame with writes, in bytes. */
export function writeCostOf(frame: Uint8Array): number {
  return frame.length + callCost * readU16(frame, commandOffset.count)
}

interface NodeLoadParts {
  readonly env: Pick<Env, 'after'>
  /** The budget that large messages wait for. Without it, they are read immediately. */
  readonly memory?: RequestMemory | undefined
  readonly limits: Pick<ClientServiceLimits, 'windowMs' | 'windowsCostMin'>
  /** False while requests wait for a leader. Then no connection is held. */
  readonly hasLeader: () => boolean
  /** True if the leader runs a function of the application for each command. */
  readonly runsRules?: () => boolean
}

/** The load of all client connections of a node, from which each one's window is derived. */
export class NodeLoad {
  readonly parts: NodeLoadParts
  readonly #held = new Set<ConnectionLoad>()
  readonly #active = new Set<ConnectionLoad>()
  /** Connections that have recently filled half of their share with several calls, and the span in which they did. */
  readonly #busy = new Map<ConnectionLoad, number>()
  /** The number of the current span. */
  span = 0
  #spanBeganAt = 0
  /** Cost that was answered in this span, and in an average one. */
  #answered = 0
  #answeredPerSpan = 0
  /** Cost of all unanswered requests. */
  #cost = 0

  constructor(parts: NodeLoadParts) {
    this.parts = parts
  }

  /** The share of each connection. */
  get size(): number {
    return this.#all / Math.max(1, this.#active.size)
  }

  /**
   * The window that an answer grants a client. It exceeds the share of the client while less than half of all windows
   * is in use. The busy connections divide the unused part: a commit answers them all together, and if each were
   * granted all of it, they would send many times what the node can process.
   */
  get offered(): number {
    return Math.max(this.size, (this.#all - 2 * this.#cost) / Math.max(1, this.#busy.size))
  }

  get #all(): number {
    const { windowMs, windowsCostMin } = this.parts.limits
    const least = this.parts.runsRules?.() === true ? ruleWindowsCostMin : windowsCostMin
    return Math.max(least, (this.#answeredPerSpan * windowMs) / spanMs)
  }

  update(now: number): void {
    const spans = Math.floor((now - this.#spanBeganAt) / spanMs)
    if (spans < 1) return
    this.#answeredPerSpan += (this.#answered / spans - this.#answeredPerSpan) * newestWeight
    this.#answered = 0
    this.#spanBeganAt = now
    this.span += spans
    for (const connection of this.#active) {
      if (connection.cost === 0 && this.span - connection.lastSpan > activeSpans) this.#active.delete(connection)
    }
    for (const [connection, span] of this.#busy) if (this.span - span > activeSpans) this.#busy.delete(connection)
  }

  /** Resumes reading from all held connections. */
  releaseAll(): void {
    for (const connection of this.#held) this.#release(connection)
  }

  added(connection: ConnectionLoad, cost: number): void {
    connection.lastSpan = this.span
    this.#active.add(connection)
    connection.cost += cost
    this.#cost += cost
    if (connection.cost > Math.max(this.size / 2, 2 * callCost)) this.#busy.set(connection, this.span)
    // A client may always send one request, and most of many clients send the next one after its answer:
    // nothing would be held.
    const isOnlyOne = connection.cost === cost
    if (
      isOnlyOne ||
      connection.isHeld ||
      connection.cost <= this.size ||
      this.#cost <= this.#all ||
      !this.parts.hasLeader()
    )
      return
    connection.isHeld = true
    this.#held.add(connection)
    connection.link.pause()
  }

  /** @param answered - False if the request was refused or dropped, which says nothing of the speed of this node. */
  removed(connection: ConnectionLoad, cost: number, answered: boolean): void {
    if (answered) this.#answered += cost
    connection.cost -= cost
    this.#cost -= cost
    if (connection.isHeld && connection.cost <= this.size / 2) this.#release(connection)
    if (this.#held.size > 0 && this.#cost <= this.#all / 2) this.releaseAll()
  }

  /** Removes a closed connection with its unanswered requests. */
  close(connection: ConnectionLoad): void {
    this.#active.delete(connection)
    this.#busy.delete(connection)
    this.#held.delete(connection)
    this.removed(connection, connection.cost, false)
  }

  #release(connection: ConnectionLoad): void {
    connection.isHeld = false
    this.#held.delete(connection)
    connection.link.resume()
  }
}

/** The load of one client connection. */
export class ConnectionLoad {
  cost = 0
  isHeld = false
  /** The last span with a request. */
  lastSpan = 0
  readonly link: Pick<Link, 'pause' | 'resume'>
  readonly #node: NodeLoad
  /** Average of result bytes for each query byte. */
  #resultBytesPerQueryByte = 0
  /** Frees the memory of the large message that arrives. */
  #freeMemory: (() => void) | null = null
  #lifeTimer: Cancel | null = null
  #closed = false

  constructor(node: NodeLoad, link: Pick<Link, 'pause' | 'resume'>) {
    this.#node = node
    this.link = link
  }

  costOf({ scan, body }: QueryFrame): number {
    return scan ? scanCost : callCost + body.length * (queryByteCost + this.#resultBytesPerQueryByte)
  }

  recordResultSize(bytes: number, { body }: QueryFrame): void {
    this.#resultBytesPerQueryByte += (bytes / Math.max(1, body.length) - this.#resultBytesPerQueryByte) / 10
  }

  /** Call it for each message of the client. */
  update(now: number): void {
    this.#node.update(now)
  }

  begin(cost: number): void {
    this.#node.added(this, cost)
  }

  /** @param answered - False if the request was refused. */
  end(cost: number, answered: boolean): void {
    if (!this.#closed) this.#node.removed(this, cost, answered)
  }

  /** The window as a multiple of the cost of a request, which goes with its answer. */
  times(cost: number): number {
    return this.#node.offered / cost
  }

  /**
   * Delays a large message that has begun to arrive until there is memory for it. `bytes` is Infinity if its size is
   * unknown. `showLife` tells the client meanwhile that the node is alive.
   */
  awaitMemory(bytes: number, showLife: () => void): void {
    const { env, memory } = this.#node.parts
    if (memory === undefined) return
    const show = (): void => {
      this.#lifeTimer = env.after(signOfLifeMs, () => {
        showLife()
        show()
      })
    }
    show()
    this.link.pause()
    this.#freeMemory = memory.reserve(Math.min(bytes, clientMessageBytesMax), () => this.link.resume())
  }

  /** A message has arrived. Returns what frees its memory; null for a small one. */
  arrived(): (() => void) | null {
    this.#lifeTimer?.()
    this.#lifeTimer = null
    const free = this.#freeMemory
    this.#freeMemory = null
    return free
  }

  /** Call it when the connection has closed. */
  close(): void {
    this.arrived()?.()
    if (!this.#closed) this.#node.close(this)
    this.#closed = true
  }
}
