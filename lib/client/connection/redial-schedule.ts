// Decides when a client dials an address again although it has a connection or a dial there.
//
// An address is not a node. Behind a load balancer, a virtual IP address or a shared DNS name, each dial can reach
// another node, and may be the only way to it. So while the client has no node that serves, it keeps dialling.
import { doubledPauseMs } from '../../base/backoff.ts'
import type { Env } from '../../base/env.ts'
import type { Endpoint } from './endpoints.ts'

const pauseMsMin = 250
/** Calls must continue within 3 s after a balancer has dropped their node, however long it has taken to do so. */
const pauseMsMax = 2000
/** An address that has never served is left out of the first rounds, because a first login can be slow. */
const roundsOfServed = 3

/** The rounds of further dials, with exponential backoff and jitter. */
export class RedialSchedule {
  /** When the next round is due, in milliseconds of the Env's clock. */
  dueAt = Infinity
  #rounds = 0

  /** Returns the endpoints to dial at `now`. `needsNode`: the client has no node that serves. */
  advance(endpoints: readonly Endpoint[], needsNode: boolean, now: number, env: Pick<Env, 'random'>): Endpoint[] {
    const candidates = needsNode ? endpoints.filter(({ mayBeBalancer }) => mayBeBalancer) : []
    if (candidates.length === 0) {
      this.dueAt = Infinity
      this.#rounds = 0
    } else if (this.dueAt === Infinity) this.dueAt = now + pauseMsMin
    if (now < this.dueAt) return []
    const pauseMs = doubledPauseMs(this.#rounds++, pauseMsMin, pauseMsMax)
    this.dueAt = now + pauseMs - env.random(pauseMs / 2)
    return candidates.filter(({ hasServed }) => hasServed || this.#rounds > roundsOfServed)
  }
}
