// Lets the client of `startStore` read single entries from the node in its own process.
//
// For a linearizable read, that node asks the leader only for the read index, and takes the value from its own state. A
// read with the consistency `session` needs no message at all. If the node cannot answer, the read is sent to the
// cluster in the usual way.
import { refuseInput } from '../base/errors.ts'
import { loginOf } from '../client/auth/login.ts'
import { leastStateOf, recordSeenIndex, recordSeenRevision } from '../client/connection/seen-state.ts'
import { timingsOf } from '../client/core/timings.ts'
import { KvSessionClient } from '../client/kv-session-client.ts'
import type { PendingRead, ReadRequirements } from '../client/read/read-queue.ts'
import { numberOf, unpackResult } from '../client/results.ts'
import type { SessionOptions } from '../client/session-client.ts'
import { writeQueryFrame } from '../protocol/client.ts'
import { type MsgpackValue, pack } from '../protocol/msgpack.ts'
import { requestTimings } from '../protocol/timings.ts'
import type { OwnReply } from '../server/clients/client-reads.ts'
import type { OwnClientParts } from '../server/clients/own-node-net.ts'

interface OwnRead {
  readonly read: PendingRead
  readonly requirements: ReadRequirements
}

/** The highest number of reads that are combined in one query. */
const readsMax = 256
/** How long the node in this process may take for a read before the client asks another one. */
const answerMsMax = 200
/** After the own node has failed a linearizable read, other nodes get them for this long, as it may be far behind. */
const avoidedMs = 2_000

/** A client session that prefers the node in its own process for reads. */
export class OwnNodeSession extends KvSessionClient {
  /** Called with each call of the application. */
  onCall: (() => void) | null = null
  readonly #connection: OwnClientParts['ownConnection']
  readonly #ownAddress: string
  readonly #hasLoginFile: boolean
  /** Reads for the next query. */
  #gathered: OwnRead[] = []
  /** The number of reads without an answer. */
  #open = 0
  /** Until this time, linearizable reads bypass the own node. */
  #avoidedUntil = 0

  constructor(parts: OwnClientParts, endpoints: readonly string[], options: SessionOptions) {
    super(parts, endpoints, options)
    this.#connection = parts.ownConnection
    this.#ownAddress = parts.ownAddress
    this.#hasLoginFile = parts.net.login !== undefined
  }

  /** Logs in with another token from now on. Pending calls continue on the new connections. */
  setToken(token: string): void {
    if (this.#hasLoginFile) refuseInput('this store reads its login from a file: write the new token to tokenFile')
    Object.assign(this.hello, loginOf({ token }))
    const { connections } = this.context
    const { active } = connections
    const warm = active === null ? null : connections.alternativeTo(active, Number.POSITIVE_INFINITY)
    for (const connection of [warm, active]) connection?.close('the client has a new token')
  }

  /**
   * Forgets what the client has seen of its cluster, which allows it to follow its node into the next one. Call it only
   * if the cluster has ended with all its writes in the backup.
   */
  leaveCluster(): void {
    this.context.seenIndex = 0
    this.context.seenRevision = 0
  }

  /** Each call begins with this check, and so does each range and watch. */
  override refuseIfClosed(): void {
    this.onCall?.()
    super.refuseIfClosed()
  }

  override get isIdle(): boolean {
    return this.#open === 0 && super.isIdle
  }

  override sendRead(read: PendingRead, requirements: ReadRequirements, signal?: AbortSignal): Promise<never> {
    const isOwn = read.kind === 'entry' && this.#mayAnswer(requirements)
    if (!isOwn) return super.sendRead(read, requirements, signal)
    const promise = this.observeRead(read)
    if (signal !== undefined) read.abortOn(signal)
    this.#open++
    // The calls that a program makes together share a query, which has one consistency.
    if (this.#gathered[0]?.requirements.consistency !== requirements.consistency) this.#ask()
    if (this.#gathered.push({ read, requirements }) === 1) queueMicrotask(() => this.#ask())
    else if (this.#gathered.length === readsMax) this.#ask()
    return promise
  }

  #mayAnswer({ consistency, minRevision, maxAgeMs, deadline }: ReadRequirements): boolean {
    if (consistency === 'session') return true
    if (consistency !== 'linearizable' || minRevision > 0 || maxAgeMs > 0) return false
    const now = this.context.env.now()
    return now >= this.#avoidedUntil && now + answerMsMax < deadline
  }

  #ask(): void {
    const reads = this.#gathered
    if (reads.length === 0) return
    this.#gathered = []
    const { consistency } = reads[0]!.requirements
    let minRevision = 0
    const requests: MsgpackValue[] = []
    for (const { read, requirements } of reads) {
      minRevision = Math.max(minRevision, requirements.minRevision)
      requests.push(...read.requests)
    }
    const frame = writeQueryFrame({
      scan: false,
      number: 0,
      consistency,
      timeoutMs: answerMsMax,
      maxAgeMs: 0,
      ...leastStateOf(this.context, consistency, minRevision),
      body: pack(requests)
    })
    if (reads.some(({ read }) => read.wantsTimings)) requestTimings(frame)
    const sentAt = this.context.env.now()
    const isAsked = this.#connection()?.answerOwn(frame, (error, reply) => {
      if (error === null) return reply === null ? this.#sendAll(reads) : this.#deliver(reads, reply, sentAt)
      if (consistency === 'linearizable') this.#avoidedUntil = this.context.env.now() + avoidedMs
      this.#sendAll(reads)
    })
    if (isAsked !== true) this.#sendAll(reads)
  }

  #deliver(reads: readonly OwnRead[], reply: OwnReply, sentAt: number): void {
    const { explained } = reply
    if (explained !== undefined) {
      const node = { nodeId: explained.nodeId, endpoint: { text: this.#ownAddress } }
      const now = this.context.env.now()
      for (const { read } of reads) read.setTimings(node, calledAt => timingsOf(calledAt, sentAt, now, explained))
    }
    const fields = unpackResult(reply.body)
    recordSeenIndex(this.context, reply.index)
    recordSeenRevision(this.context, numberOf(fields[0]))
    for (const [at, { read }] of reads.entries()) read.deliver(fields, at + 1, reply, '')
    this.#end(reads)
  }

  /** Sends the reads that the own node has not answered in the usual way, with retries at any node. */
  #sendAll(reads: readonly OwnRead[]): void {
    for (const { read, requirements } of reads) {
      if (!read.settled) this.resendRead(read, requirements)
    }
    this.#end(reads)
  }

  #end({ length }: readonly OwnRead[]): void {
    this.#open -= length
    if (this.context.requests.isClosing) this.context.scheduleTurn()
  }
}
