// Sends copies of lease renewals on another connection while their own one is congested by bulk data.
//
// A late renewal is followed by a ping, which a node answers without its disk or its peers. So if the pong arrives, the
// cluster is slow, and a copy would only add load. Otherwise the first copy goes to the client's other node. If there
// is none, if it is silent too, or if that copy does not help, the client dials a spare connection. It does so only
// with evidence of bulk data, because each client of a stalled node would otherwise dial it again.
//
// A copy has the serials of its original, so the cluster applies only one of them. The holder cannot know which, and
// counts its lease from the first sending.
import type { Cancel } from '../../base/env.ts'
import { ttlMsMin } from '../../protocol/kv/commands.ts'
import type { Connection } from '../connection/connection.ts'
import type { ClientContext } from '../connection/requests.ts'
import type { WriteBatch } from './write-batch.ts'
import type { WriteQueue } from './write-queue.ts'

/** An answer is late after a round trip and this share of the renewal's timeout, which is the ttl of its lease. */
const lateShare = 1 / 20
const lateMsMax = 500
/** More than this is bulk data: the bytes that have arrived instead of the answer, and those of unanswered writes. */
const receivedBytesMax = 1024
const writtenBytesMax = 16_384

/** Monitors the oldest unanswered renewal of a client. */
export class RenewalHedging {
  readonly #context: ClientContext
  readonly #renewals: WriteQueue
  readonly #writes: WriteQueue
  #sentAt: number | undefined
  #timer: Cancel | undefined

  constructor(context: ClientContext, renewals: WriteQueue, writes: WriteQueue) {
    this.#context = context
    this.#renewals = renewals
    this.#writes = writes
  }

  /** Call it in each turn, after the renewals are sent. */
  turn(): void {
    const [oldest] = this.#renewals.inFlight
    if (oldest?.sentAt === this.#sentAt) return
    this.#sentAt = oldest?.sentAt
    this.#timer?.()
    if (oldest?.connection?.isLocal === false) this.#monitor(oldest, oldest.connection)
  }

  #monitor(oldest: WriteBatch, path: Connection): void {
    const { env, connections } = this.#context
    // A retry may have no time left.
    const timeoutMs = Math.max(ttlMsMin, oldest.deadline - oldest.sentAt)
    const lateMs = path.roundTrip.shortestMs + Math.min(lateMsMax, lateShare * timeoutMs)
    const receivedBefore = path.bytesReceived ?? 0
    let pingedAt = -Infinity
    let isCopied = false
    const check = (): void => {
      const batches = this.#renewals.inFlight
      if (batches[0] !== oldest || oldest.connection !== path) {
        this.#sentAt = undefined
        return this.turn()
      }
      const now = env.now()
      this.#timer = env.after(lateMs, check)
      if (path.lastAnsweredPingAt >= pingedAt) {
        pingedAt = Math.floor(now)
        return path.ping()
      }
      // A browser cannot see a message that is still arriving, so it has to assume one.
      const received = (path.bytesReceived ?? Infinity) - receivedBefore
      const hasBulk = received > receivedBytesMax || this.#writes.flightBytes > writtenBytesMax
      const alternative = isCopied ? null : connections.alternativeTo(path, now)
      const other = alternative?.isOverdue(now) === false ? alternative : hasBulk && connections.spare.use(path, now)
      if (!other) return
      isCopied = true
      for (const batch of batches) batch.sendCopy(other, now)
      other.flush()
    }
    this.#timer = env.after(lateMs, check)
  }
}
