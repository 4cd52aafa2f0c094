// Checks whether a node still receives the changes that its watches wait for.
import type { Cancel } from '../../base/env.ts'
import type { ClientServiceLimits, ClientServiceParts, ServedRuntime } from './client-service-parts.ts'

type PollParts = Pick<ClientServiceParts, 'env' | 'runtime'>
type PollLimits = Pick<ClientServiceLimits, 'outOfTouchMs' | 'lateStateMs' | 'leftBehindMs'>

/** Interval at which the leader contact is checked. */
const leaderContactPollMs = 250

/** All connections of a node share one timer, because a timer for each would wake an idle node all the time. */
export class LeaderContactPoll {
  readonly #parts: PollParts
  readonly #limits: PollLimits
  readonly #listeners = new Set<() => void>()
  #timer: Cancel | null = null

  constructor(parts: PollParts, limits: PollLimits) {
    this.#parts = parts
    this.#limits = limits
  }

  /** Calls `onLost` at each check that finds the contact lost. The timer runs only while there are listeners. */
  add(onLost: () => void): void {
    this.#listeners.add(onLost)
    this.#schedule()
  }

  delete(onLost: () => void): void {
    this.#listeners.delete(onLost)
    if (this.#listeners.size > 0) return
    this.#timer?.()
    this.#timer = null
  }

  /**
   * A node whose state is missing or corrupt, or that applies nothing, receives no changes either. Under load all nodes
   * may apply late, so that this allows more time.
   */
  isLost({ node }: ServedRuntime): boolean {
    if (node.raft.status.awaitsSnapshot || node.sinceLeaderContactMs > this.#limits.outOfTouchMs) return true
    return node.stateAgeMs > this.#limits.lateStateMs || this.#isLeftBehind(node)
  }

  /**
   * Whether the own disk stalls while another leader commits without it, so that another node would surely serve the
   * watches sooner. A follower that still applies the changes from memory keeps its watches, because they are not late.
   */
  #isLeftBehind({ raft, health, stateAgeMs }: ServedRuntime['node']): boolean {
    const { role, knownCommit, durable } = raft.status
    const { leftBehindMs } = this.#limits
    return role !== 'leader' && knownCommit > durable && health.diskStallMs > leftBehindMs && stateAgeMs > leftBehindMs
  }

  #schedule(): void {
    this.#timer ??= this.#parts.env.after(leaderContactPollMs, () => {
      this.#timer = null
      const runtime = this.#parts.runtime()
      if (runtime !== null && this.isLost(runtime)) for (const onLost of this.#listeners) onLost()
      if (this.#listeners.size > 0) this.#schedule()
    })
  }
}
