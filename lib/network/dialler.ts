// Dials one node and performs the handshake, trying each of its addresses in turn until it is stopped. The first
// attempt is immediate; after that, a jittered backoff doubles from 10 ms to 1 s.
import { doubledPauseMs } from '../base/backoff.ts'
import type { Cancel } from '../base/env.ts'
import type { MemberKey } from '../raft/types.ts'
import { Handshake, type HandshakeHandler, type Identity } from './handshake.ts'
import type { Link, LinkHandler, Net } from './net.ts'

const backOffMsMin = 10
const backOffMsMax = 1000

/** Gets the outcome of each attempt. */
interface DiallerOwner extends HandshakeHandler {
  /** Whether the node has no link yet. */
  isWanted(): boolean
}

/** Keeps trying to establish an authenticated link to one node. */
export class Dialler {
  /** `host:port/path`, at least one. A change takes effect at the next attempt. */
  addresses: readonly string[]
  readonly #net: Net
  readonly #identity: Identity
  readonly #to: MemberKey | null
  readonly #owner: DiallerOwner
  #attempt: Link | null = null
  #waiting: Cancel | null = null
  #failures = 0
  /** Each failed attempt moves on to the next address; the one that was reached last is dialled first again. */
  #misses = 0
  /**
   * While the secret is being rotated, the other side may know only one of the two, so a refusal switches to the other.
   */
  #usesOldSecret = false
  #stopped = false

  /** @param to - The node that is expected there; null for any. */
  constructor(net: Net, identity: Identity, to: MemberKey | null, addresses: readonly string[], owner: DiallerOwner) {
    this.#net = net
    this.#identity = identity
    this.#to = to
    this.addresses = addresses
    this.#owner = owner
  }

  /** Dials now, unless an attempt is in progress or about to begin. */
  dial(): void {
    if (this.#stopped || !this.#owner.isWanted() || this.#attempt !== null || this.#waiting !== null) return
    const address = this.addresses[this.#misses % this.addresses.length]!
    this.#attempt = this.#net.dial(address, this.#handshake())
  }

  #handshake(): LinkHandler {
    const [owner, identity] = [this.#owner, this.#identity]
    const secret = (this.#usesOldSecret ? identity.oldSecret : null) ?? identity.secret
    return new Handshake({ ...identity, secret }, 'dialler', this.#to, {
      admit: hello => owner.admit(hello),
      checkProven: hello => owner.checkProven(hello),
      proven: (link, hello) => {
        // The link now belongs to the owner, who may have refused it.
        this.#attempt = null
        const handler = owner.proven(link, hello)
        if (owner.isWanted()) this.dialLater()
        return handler
      },
      failed: (reason, refusal, isPortClosed) => {
        this.#attempt = null
        this.#misses++
        if (refusal?.code === 'wrong-secret' || refusal?.code === 'refused') this.#usesOldSecret = !this.#usesOldSecret
        owner.failed(reason, refusal, isPortClosed)
        this.dialLater()
      }
    })
  }

  dialLater(msMin = 0): void {
    if (this.#stopped || this.#attempt !== null || this.#waiting !== null) return
    const longest = doubledPauseMs(this.#failures, backOffMsMin, backOffMsMax)
    this.#failures++
    // A random half of the delay keeps nodes that lost each other at the same time from dialling at the same time.
    const wait = longest / 2 + this.#identity.env.random(Math.ceil(longest / 2) + 1)
    this.#waiting = this.#identity.env.after(Math.max(msMin, Math.min(wait, longest)), () => {
      this.#waiting = null
      this.dial()
    })
  }

  /** Call it after a stable link: the next back-off begins at the minimum. */
  resetBackOff(): void {
    this.#failures = 0
  }

  stop(): void {
    this.#stopped = true
    this.#waiting?.()
    this.#waiting = null
    this.#attempt?.close()
    this.#attempt = null
  }
}
