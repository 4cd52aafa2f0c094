// Memberships and their quorums. The active membership is the latest one in the log, committed or not. Elections and
// commits need a majority of its voters, and during joint consensus a majority of both halves (thesis 4.3).
import { assert } from '../base/assert.ts'
import type { Index, MemberKey, Membership, MembershipAt } from './types.ts'

export const noMembership: Membership = { voters: [], outgoing: null, learners: [], members: [] }

/** A node uses a configuration as soon as its log has it (thesis 4.1), and the previous one again after truncation. */
export class MembershipHistory {
  #history: MembershipAt[]
  /** The latest configuration, and its index in the log. Only this class changes them. */
  current = noMembership
  index: Index = 0

  /** The configuration at the base, then each above it, in order of index. */
  constructor(history: readonly MembershipAt[]) {
    this.#history = [...history]
    for (let at = 1; at < this.#history.length; at++) {
      assert(this.#history[at]!.index > this.#history[at - 1]!.index, 'configurations are in order of index', {
        history: this.#history
      })
    }
    this.#useLatest()
  }

  /** The previous configuration while the current one is not committed and may still be truncated. */
  replaced(commit: Index): Membership {
    const before = this.index > commit ? this.#history.at(-2) : undefined
    return before?.membership ?? noMembership
  }

  /** The active configuration at `index`. */
  at(index: Index): Membership {
    return this.#history.findLast(entry => entry.index <= index)?.membership ?? noMembership
  }

  append(index: Index, membership: Membership): void {
    assert(this.#history.length === 0 || index > this.index, 'a configuration follows the one before it', {
      index,
      history: this.#history
    })
    this.#history.push({ index, membership })
    this.#useLatest()
  }

  /** Removes the configurations above `index`. */
  truncate(index: Index): void {
    while (this.#history.length > 1 && this.#history.at(-1)!.index > index) this.#history.pop()
    this.#useLatest()
    assert(this.#history.length === 0 || this.index <= index, 'the configuration at the base is never truncated', {
      index,
      history: this.#history
    })
  }

  /** Removes the memberships before `base`, except the one that is active there. */
  compact(base: Index): void {
    while (this.#history.length > 1 && this.#history[1]!.index <= base) this.#history.shift()
  }

  #useLatest(): void {
    const latest = this.#history.at(-1)
    if (latest !== undefined) ({ membership: this.current, index: this.index } = latest)
  }
}

/** True for a voter of either half: it counts in elections and commits. */
export function isVoter(membership: Membership, key: MemberKey): boolean {
  return membership.voters.includes(key) || (membership.outgoing?.includes(key) ?? false)
}

export function isOnlyVoter({ voters, outgoing }: Membership, key: MemberKey): boolean {
  return outgoing === null && voters.length === 1 && voters[0] === key
}

/** The number of voters; during a change, that of the smaller half. */
export function fewestVoters({ voters, outgoing }: Membership): number {
  return Math.min(voters.length, (outgoing ?? voters).length)
}

/** All voters of both halves, each once. */
export function votersOf(membership: Membership): MemberKey[] {
  return [...new Set([...membership.voters, ...(membership.outgoing ?? [])])]
}

/** All members that a leader replicates to: every member but `self`. */
export function peersOf(membership: Membership, self: MemberKey): MemberKey[] {
  const keys = new Set([...membership.voters, ...(membership.outgoing ?? []), ...membership.learners])
  keys.delete(self)
  return [...keys]
}

/** True when the members for which `has` is true form a quorum. Always false in a configuration without voters. */
export function hasQuorum(membership: Membership, has: (key: MemberKey) => boolean): boolean {
  return hasMajority(membership.voters, has) && (membership.outgoing === null || hasMajority(membership.outgoing, has))
}

/** The largest value that a quorum has reached: commit index of match indexes, or time of the last quorum contact. */
export function quorumValue(membership: Membership, valueOf: (key: MemberKey) => number): number {
  const value = majorityValue(membership.voters, valueOf)
  return membership.outgoing === null ? value : Math.min(value, majorityValue(membership.outgoing, valueOf))
}

/** Counts the votes. An election is `lost` when the voters that have not refused cannot form a quorum. */
export function voteResult(
  membership: Membership,
  granted: ReadonlySet<MemberKey>,
  refused: ReadonlySet<MemberKey>
): 'won' | 'lost' | 'open' {
  if (hasQuorum(membership, key => granted.has(key))) return 'won'
  return hasQuorum(membership, key => !refused.has(key)) ? 'open' : 'lost'
}

function hasMajority(voters: readonly MemberKey[], has: (key: MemberKey) => boolean): boolean {
  let count = 0
  for (const key of voters) if (has(key)) count++
  return 2 * count > voters.length
}

/** -Infinity for no voters. */
function majorityValue(voters: readonly MemberKey[], valueOf: (key: MemberKey) => number): number {
  const values = voters.map(valueOf)
  // Drop the largest values, which only a minority has reached. For so few, this is faster than sorting.
  for (let left = voters.length >> 1; left > 0; left--) {
    values[values.indexOf(Math.max(...values))] = Number.NEGATIVE_INFINITY
  }
  return Math.max(...values)
}
