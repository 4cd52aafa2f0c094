// Keeps the clients behind HTTP from waiting for a leader that their own node has lost.
import type { ClientContext } from '../../client/connection/requests.ts'

/**
 * Without contact between the node and its leader for this time, connections from here to that leader count as lost.
 */
const lostMs = 1_000
/**
 * Without contact for this time, reads fail: it is longer than an election, or the search for a node that has a leader.
 */
const leaderlessMsMax = 3_000
const checkMs = 200

/** Start it with the first client, so that its timer does not wake a node whose API nobody uses. */
export class LeaderLossMonitor {
  readonly #leaderlessMs: () => number
  readonly #clients: () => Iterable<{ readonly context: ClientContext }>
  /** The last contact with a leader. A node that has just started may have had none: the time counts from its start. */
  #ledAt = performance.now()
  #isLeaderLost = false
  #timer: NodeJS.Timeout | undefined

  /** @param leaderlessMs - How long the node has had no contact with a leader. */
  constructor(leaderlessMs: () => number, clients: () => Iterable<{ readonly context: ClientContext }>) {
    this.#leaderlessMs = leaderlessMs
    this.#clients = clients
  }

  /** Further calls have no effect. */
  start(): void {
    if (this.#timer !== undefined) return
    this.#check()
    this.#timer = setInterval(() => this.#check(), checkMs).unref()
  }

  stop(): void {
    clearInterval(this.#timer)
  }

  #check(): void {
    const now = performance.now()
    this.#ledAt = Math.max(this.#ledAt, now - this.#leaderlessMs())
    const wasLost = this.#isLeaderLost
    this.#isLeaderLost = now - this.#ledAt >= lostMs
    if (!this.#isLeaderLost) return
    for (const { context } of this.#clients()) {
      if (!wasLost) leaveLeader(context)
      if (now - this.#ledAt >= leaderlessMsMax) expireReads(context)
    }
  }
}

/** Closes the connection to the leader, which would notice only after seconds of silence that it is interrupted. */
function leaveLeader({ connections: { active } }: ClientContext): void {
  if (active?.isLocal === false && active.nodeId === active.welcome!.leader)
    active.close('this node has lost contact with the leader')
}

/** Ends the reads that wait for a leader at the node in this process. */
function expireReads({ connections: { active }, requests }: ClientContext): void {
  if (active?.isLocal !== true || active.welcome!.leader !== null) return
  for (const request of requests.open) if (request.needsLeader) request.expire()
}
