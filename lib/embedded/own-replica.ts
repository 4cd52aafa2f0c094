// Sends the reads of an application to the node in its own process.
//
// The rule: an instance reads its own replica. For a linearizable read, a follower asks the leader only for the read
// index, which is one round trip, whereas the way through the leader takes two. If the own node is behind, cut off or
// hangs, the read goes to the other node to which the client is connected, and so do the next ones for a while.
//
// This module only chooses a connection. The node that gets a read makes it as recent as it has to be, so no choice
// here can make a result stale.
import type { Connection } from '../client/connection/connection.ts'
import type { ClientContext, Request } from '../client/connection/requests.ts'
import { mayRetry, ReadRoute } from '../client/connection/retry-policy.ts'
import { tickOf, WheelTimer } from '../client/core/timer-wheel.ts'
import type { ClientParts } from '../client/session-client.ts'
import { type Consistency, type ErrorReply, retryElsewhereAfterMs } from '../protocol/client.ts'

/** After the own node has failed a read, other nodes get the reads for this long, as it may be far behind. */
const avoidedMs = 2_000
/** The watchdog needs two periods and their ticks, and the leader needs some time afterwards. */
const ownAttemptMsMax = 3 * retryElsewhereAfterMs
/** Up to this round trip to the leader, the read index arrives within the ordinary time of an attempt. */
const ordinaryRoundTripMsMax = 0.8 * retryElsewhereAfterMs

/** Returns the parts for a client that reads the replica of the node that `parts.net` calls local. */
export function withOwnReplica(parts: ClientParts): ClientParts {
  return {
    ...parts,
    createOwnRoutes: context => {
      const watchdog = new OwnNodeWatchdog(context)
      return consistency => new OwnReplicaRoute(context, consistency, watchdog)
    }
  }
}

class OwnReplicaRoute extends ReadRoute {
  readonly #isLinearizable: boolean
  readonly #watchdog: OwnNodeWatchdog
  /** The current attempt of a linearizable read is at the own node, and the leader is another one. */
  #isAtOwnFollower = false
  /** From then on, the read follows the leader, even if the own node becomes that. */
  #hasLeftOwnFollower = false
  /** The round trip to a very distant leader, which the own follower gets in addition; otherwise 0. */
  #distanceMs = 0

  constructor({ connections }: ClientContext, consistency: Consistency, watchdog: OwnNodeWatchdog) {
    super(connections, consistency)
    this.#isLinearizable = consistency === 'linearizable'
    this.#watchdog = watchdog
  }

  override get mayLag(): boolean {
    return this.#isAtOwnFollower || super.mayLag
  }

  override choose(path: Connection, now: number, deadline: number): Connection {
    const own = this.#ownFollower(path, now, deadline)
    this.#isAtOwnFollower = own !== null
    const { shortestMs } = path.roundTrip
    this.#distanceMs = own !== null && shortestMs > ordinaryRoundTripMsMax ? Math.ceil(shortestMs) : 0
    // So far, the only measurement may be a slow login.
    if (this.#distanceMs > 0) path.measure(now)
    const chosen = own ?? super.choose(path, now, deadline)
    if (chosen.isLocal && this.mayLag) this.#watchdog.watch(chosen, now)
    return chosen
  }

  override timeoutMs(deadline: number, path: Connection, now: number): number {
    return super.timeoutMs(deadline - this.#distanceMs, path, now) + this.#distanceMs
  }

  /** A follower's refusal is never final: it may not have applied the user of a login yet, for example. */
  override retriesElsewhereAfter(refused: ErrorReply, from: Connection, now: number): boolean {
    if (!this.#isAtOwnFollower) return super.retriesElsewhereAfter(refused, from, now)
    if (mayRetry(refused)) from.avoidedUntil = now + avoidedMs
    this.#hasLeftOwnFollower = true
    return true
  }

  /** The own follower gets a read only if the leader could still answer it afterwards. */
  #ownFollower(path: Connection, now: number, deadline: number): Connection | null {
    if (!this.#isLinearizable || this.#hasLeftOwnFollower || deadline - now <= ownAttemptMsMax) return null
    const other = this.connections.alternativeTo(path, now)
    return other?.isLocal === true && other.welcome!.leader !== null && this.hasAlternative(other, now) ? other : null
  }
}

/**
 * Takes reads away from a node whose thread hangs, and which therefore cannot refuse them. It pings the node instead of
 * timing the reads, because a read of many keys takes long at any node.
 */
class OwnNodeWatchdog extends WheelTimer {
  readonly #context: ClientContext
  #connection: Connection | null = null
  /** The last pong before the ping of this period; null if none was sent. */
  #formerPong: Connection['lastTime'] | null = null

  constructor(context: ClientContext) {
    super()
    this.#context = context
  }

  watch(connection: Connection, now: number): void {
    this.#connection = connection
    if (!this.isTimed) this.#context.wheel.add(this, tickOf(now + retryElsewhereAfterMs))
  }

  override expire(): void {
    const connection = this.#connection!
    const now = this.#context.env.now()
    const reads = [...this.#context.requests.open].filter(request => isMovable(request, connection))
    const isSilent = connection.lastTime === this.#formerPong
    this.#formerPong = null
    if (reads.length === 0) return
    if (isSilent && this.#context.connections.alternativeTo(connection, now) !== null) {
      connection.avoidedUntil = now + avoidedMs
      for (const read of reads) read.follow()
      return
    }
    this.#formerPong = connection.lastTime
    connection.ping()
    this.watch(connection, now)
  }
}

function isMovable({ connection, route }: Request, from: Connection): boolean {
  return connection === from && route?.mayLag === true
}
