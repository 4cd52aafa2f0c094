// Chooses the queues that get series of their own in the metrics, and sums up the others.
//
// Clients create queues at will, and Prometheus pays for every series that it has ever seen. So a user's metrics list a
// limited number of queues. A listed queue keeps its place while it exists, and for an hour after that: series do not
// come and go between scrapes, and short-lived queues add only a limited number of new series per hour.
//
// Each user has a list of its own, chosen from the queues that it may see. With one list for all users, the queues of
// one tenant would displace those of another, who could also tell from that how many there are.

import type { Env } from '../../../base/env.ts'
import { turnMs } from '../../../base/follow-ups.ts'
import { inTurns } from '../../../base/in-turns.ts'
import { toPromise } from '../../../base/process/to-promise.ts'
import type { QueueStats } from '../../../queue/store/job-listing.ts'
import { maySeeUsage } from '../../../state/kv/auth/refusals.ts'
import type { Rights } from '../../../state/kv/auth/rights.ts'
import type { QueueSummary } from './queue-census.ts'

export const listedQueuesMax = 100
/** A queue exists only while it has keys, so one that is in use can be absent for a while. */
export const placeKeptMs = 3_600_000
/** Beyond this number of users, the list of the user whose last scrape is the oldest is dropped. */
export const listsMax = 64

/** What the metrics of one user contain about queues. */
export interface QueueSelection {
  readonly listed: readonly QueueSummary[]
  /** The number of the other queues that the user may see. */
  readonly unlistedCount: number
  /** Their jobs together, the age of their oldest job, and whether any of them is paused. */
  readonly unlisted: QueueStats
}

const noJobs: QueueStats = { waiting: 0, delayed: 0, active: 0, dead: 0, oldestWaitingMs: 0, paused: false }
const pace = { turnMs, stepsPerLook: 64 }

/** Remembers which queues the metrics of a node list for each user. */
export class ListedQueues {
  readonly #env: Omit<Env, 'random'>
  /** For each user, the prefixes of its listed queues and when each was last seen. The oldest scrape comes first. */
  readonly #lists = new Map<string | null, Map<string, number>>()

  constructor(env: Omit<Env, 'random'>) {
    this.#env = env
  }

  /** Free places go to the queues that come first in `queues`. */
  async select(queues: readonly QueueSummary[], rights: Rights): Promise<QueueSelection> {
    const now = this.#env.now()
    const places = this.#listOf(rights.user)
    const listed: QueueSummary[] = []
    const candidates: QueueSummary[] = []
    let unlisted = noJobs
    let unlistedCount = 0
    const leaveOut = (queue: QueueSummary): void => {
      unlisted = combine(unlisted, queue)
      unlistedCount++
    }
    const list = (queue: QueueSummary): void => {
      places.set(queue.prefix, now)
      listed.push(queue)
    }
    let next = 0
    const sortNext = (): boolean => {
      const queue = queues[next++]
      if (queue === undefined) return false
      if (!maySeeUsage(rights, queue.prefix)) return true
      if (places.has(queue.prefix)) list(queue)
      else if (candidates.length < listedQueuesMax) candidates.push(queue)
      else leaveOut(queue)
      return true
    }
    await toPromise(done => inTurns(this.#env, sortNext, done, pace))
    for (const [prefix, seenAt] of places) if (now - seenAt > placeKeptMs) places.delete(prefix)
    for (const queue of candidates) {
      // A concurrent scrape of the same user may have given the queue a place meanwhile.
      if (places.size < listedQueuesMax || places.has(queue.prefix)) list(queue)
      else leaveOut(queue)
    }
    return { listed, unlistedCount, unlisted }
  }

  #listOf(user: string | null): Map<string, number> {
    const places = this.#lists.get(user) ?? new Map<string, number>()
    this.#lists.delete(user)
    this.#lists.set(user, places)
    if (this.#lists.size > listsMax) this.#lists.delete(this.#lists.keys().next().value!)
    return places
  }
}

function combine(a: QueueStats, b: QueueStats): QueueStats {
  return {
    waiting: a.waiting + b.waiting,
    delayed: a.delayed + b.delayed,
    active: a.active + b.active,
    dead: a.dead + b.dead,
    oldestWaitingMs: Math.max(a.oldestWaitingMs, b.oldestWaitingMs),
    paused: a.paused || b.paused
  }
}
