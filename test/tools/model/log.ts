// A log in the model: which term has which entries, and the configurations among them. Term and index identify an
// entry, since a term has one leader, who only appends; the safety rules check this.

import type { LogId } from '../../../lib/raft/types.ts'

const origin: LogId = { term: 0, index: 0 }

/** The log that ends at `a` is less up to date than the one that ends at `b`. */
export const isBefore = (a: LogId, b: LogId): boolean => a.term < b.term || (a.term === b.term && a.index < b.index)

export interface Membership {
  readonly voters: readonly string[]
  /** The voters before, while the configuration is joint; else empty. */
  readonly outgoing: readonly string[]
  readonly learners: readonly string[]
}

interface MembershipAt {
  readonly index: number
  readonly membership: Membership
}

export class Log {
  /** The last entry of each term that has entries. */
  readonly #ends: readonly LogId[]
  /** The configuration before the first entry, then those in the log. */
  readonly #memberships: readonly MembershipAt[]

  private constructor(ends: readonly LogId[], memberships: readonly MembershipAt[]) {
    this.#ends = ends
    this.#memberships = memberships
  }

  static empty(membership: Membership): Log {
    return new Log([], [{ index: 0, membership }])
  }

  get end(): LogId {
    return this.#ends.at(-1) ?? origin
  }

  /** As soon as it is in the log: the latest configuration in the log is in force. */
  get membership(): Membership {
    return this.#memberships.at(-1)!.membership
  }

  get membershipIndex(): number {
    return this.#memberships.at(-1)!.index
  }

  /** The term of the entry at `index`; -1 after the end. */
  termAt(index: number): number {
    return index === 0 ? 0 : (this.#ends.find(end => end.index >= index)?.term ?? -1)
  }

  holds({ term, index }: LogId): boolean {
    return this.termAt(index) === term
  }

  upTo(index: number): Log {
    if (index >= this.end.index) return this
    const whole = this.#ends.filter(end => end.index < index)
    const ends = index === 0 ? [] : [...whole, { term: this.#ends[whole.length]!.term, index }]
    return new Log(
      ends,
      this.#memberships.filter(at => at.index <= index)
    )
  }

  /** Adds entries of `term` up to `index`. The last one can be a configuration. */
  extended(term: number, index: number, membership?: Membership): Log {
    const before = this.end.term === term ? this.#ends.slice(0, -1) : this.#ends
    const added = membership === undefined ? [] : [{ index, membership }]
    return new Log([...before, { term, index }], [...this.#memberships, ...added])
  }

  beginsWith(part: Log): boolean {
    return part === this || this.sharedWith(part) === part.end.index
  }

  /** The last index up to which both logs are equal. */
  sharedWith(other: Log): number {
    let shared = 0
    for (const [at, { term, index }] of this.#ends.entries()) {
      const theirs = other.#ends[at]
      if (theirs?.term !== term) return shared
      shared = Math.min(index, theirs.index)
      if (index !== theirs.index) return shared
    }
    return shared
  }

  /** What both logs have in common. */
  commonWith(other: Log): Log {
    return this.upTo(this.sharedWith(other))
  }

  /** The entries that end a term, which say everything about the log. */
  get ends(): readonly LogId[] {
    return this.#ends
  }
}
