// Checks the safety properties of Raft (paper, figure 3) in a cluster of cores. Its records of terms, votes and commits
// survive every crash.
import type { Envelope } from '../../../lib/raft/message.ts'
import {
  type Block,
  type Index,
  lastIndexOf,
  type MemberKey,
  type Membership,
  type Term
} from '../../../lib/raft/types.ts'
import type { CoreCluster, Member } from './raft-cluster.ts'

interface Committed {
  readonly term: Term
  readonly chain: number
  /** The term in which it was committed, perhaps later than its own. */
  readonly since: Term
}

export class RaftSafetyChecker {
  /** The leader of each term. */
  readonly leaders = new Map<Term, MemberKey>()
  /** By the last index of a block: what was first committed there. */
  readonly committedAt = new Map<Index, Committed>()
  /** The highest commit index of any member so far. */
  commit: Index = 0
  reads = 0
  /** How often a leader with a lease was seen. */
  leases = 0
  readonly #votes = new Map<string, MemberKey>()
  /** By index and term: the chain value there, which is the same on all members. */
  readonly #chains = new Map<string, number>()
  readonly #terms = new Map<MemberKey, Term>()
  readonly #commits = new Map<MemberKey, Index>()
  /** The highest commit index when each read was requested. */
  readonly #asked = new Map<number, Index>()

  /** Log matching: logs with an entry of the same index and term are equal up to that entry. */
  appended(member: Member, blocks: readonly Block[]): void {
    for (const block of blocks) {
      const name = `${lastIndexOf(block)}@${block.term}`
      const chain = this.#chains.get(name)
      if (chain === undefined) this.#chains.set(name, block.chain)
      else check(chain === block.chain, `log matching: ${member.key} holds another record at ${name}`)
    }
    let next: Index | null = null
    for (const block of member.blocks) {
      check(next === null || block.first === next, `${member.key}: its log is contiguous`)
      next = lastIndexOf(block) + 1
    }
  }

  /**
   * State machine safety, the commit rule, and a commit index that never decreases within a run.
   * `membership`: that in force.
   */
  committed(cluster: CoreCluster, member: Member, commit: Index, membership: Membership): void {
    check(commit >= (this.#commits.get(member.key) ?? 0), `${member.key}: its commit index fell`)
    this.#commits.set(member.key, commit)
    const { role, term } = member.core.status
    for (const block of member.blocks) {
      const index = lastIndexOf(block)
      if (index > commit) break
      const committed = this.committedAt.get(index)
      if (committed === undefined) this.committedAt.set(index, { term: block.term, chain: block.chain, since: term })
      else {
        const same = committed.term === block.term && committed.chain === block.chain
        check(same, `state machine safety: ${member.key} commits another record at ${index}`)
      }
    }
    if (role === 'leader') {
      const block = member.blocks.find(block => lastIndexOf(block) === commit)
      check(block?.term === term, `commit rule: ${member.key} commits index ${commit}, which is of an earlier term`)
      for (const voters of [membership.voters, membership.outgoing]) {
        if (voters === null) continue
        const holders = voters.filter(key => {
          const { blocks, logIntact } = cluster.members.get(key)!.disk
          return logIntact && blocks.some(held => lastIndexOf(held) === commit && held.chain === block?.chain)
        })
        check(2 * holders.length > voters.length, `commit rule: ${member.key} commits index ${commit} without a quorum`)
      }
    }
    this.commit = Math.max(this.commit, commit)
  }

  /** Election safety, leader completeness, and terms that never decrease. */
  checkRole(cluster: CoreCluster, member: Member): void {
    const { role, term } = member.core.status
    check(term >= (this.#terms.get(member.key) ?? 0), `${member.key}: its term fell`)
    this.#terms.set(member.key, term)
    if (role !== 'leader' || this.leaders.get(term) === member.key) return
    check(!this.leaders.has(term), `election safety: ${member.key} and ${this.leaders.get(term)} lead term ${term}`)
    this.leaders.set(term, member.key)
    const chains = new Map(member.blocks.map(block => [lastIndexOf(block), block.chain]))
    const base = member.core.status.base.index
    for (const [index, committed] of this.committedAt) {
      // A late vote may still elect a leader of an earlier term. It commits nothing.
      const held = term <= committed.since || index <= base || chains.get(index) === committed.chain
      check(held, `leader completeness: ${member.key} leads term ${term} without the committed index ${index}`)
    }
    check(cluster.members.get(member.key) === member, 'a member of this cluster')
  }

  /** A message contains only what is on the disk of its sender. */
  sent(member: Member, { from, to, term, message }: Envelope): void {
    const { disk } = member
    check(from === member.key, 'a member sends only in its own name')
    const pre = (message.kind === 'vote' || message.kind === 'vote-reply') && message.pre
    check(pre || disk.hard.term >= term, `${from}: speaks in a term that is not on its disk`)
    if (message.kind === 'append-reply') {
      const last = disk.blocks.at(-1)
      const held = last === undefined ? disk.base.index : lastIndexOf(last)
      check(message.match <= held, `${from}: acknowledges ${message.match} and holds ${held}`)
    }
    if (message.kind !== 'vote-reply' || message.pre || !message.granted) return
    check(disk.hard.term === term && disk.hard.vote === to, `${from}: grants a vote that is not on its disk`)
    const name = `${from}@${term}`
    check(
      this.#votes.get(name) === undefined || this.#votes.get(name) === to,
      `election safety: ${from} votes twice in term ${term}`
    )
    this.#votes.set(name, to)
  }

  readAsked(ticket: number): void {
    this.#asked.set(ticket, this.commit)
  }

  /** Linearizability: a read sees everything that was committed before it was requested. */
  readGranted(ticket: number, index: Index): void {
    const asked = this.#asked.get(ticket)
    if (asked === undefined) return
    check(index >= asked, `stale read: index ${asked} was already committed, but the read is served at index ${index}`)
    this.#asked.delete(ticket)
    this.reads++
  }

  /** A leader with a lease has committed everything that any member has: it can answer reads alone. */
  checkLeases(cluster: CoreCluster): void {
    for (const member of cluster.members.values()) {
      const index = member.up ? member.core.leaseIndex(cluster.timeOf(member)) : null
      if (index === null) continue
      check(
        index >= this.commit,
        `${member.key}: by its lease it serves reads at ${index}, and ${this.commit} is committed`
      )
      this.leases++
    }
  }

  restarted(member: Member): void {
    this.#commits.set(member.key, 0)
    const { hard } = member.disk
    check(hard.term >= 0, 'a term is on the disk')
    this.#terms.set(member.key, hard.term)
  }

  /** The log on the disk of a stopped member has no gaps. */
  checkDisk(member: Member): void {
    for (let at = 1; at < member.disk.blocks.length; at++) {
      check(member.disk.blocks[at]!.first === lastIndexOf(member.disk.blocks[at - 1]!) + 1, 'a disk is contiguous')
    }
  }
}

function check(holds: boolean, text: string): void {
  // The incarnation in a member's key never changes here, so it would only clutter the message.
  if (!holds) throw new Error(text.replaceAll(/\.\d{16}/g, ''))
}
