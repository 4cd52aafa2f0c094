// Replication progress of one peer on the leader: match and next index, mode, and when the next append is due.
//
//   probe      the last common record is unknown: one empty append per heartbeat
//   replicate  it is known: blocks are pipelined, `next` runs ahead of `match`
//   snapshot   the peer lacks compacted records: it is probed at the base until it has installed a snapshot
import { assert } from '../base/assert.ts'
import type { TermTrail } from './log-state.ts'
import type { Reject } from './message.ts'
import type { Index } from './types.ts'

export class Progress {
  mode: 'probe' | 'replicate' | 'snapshot' = 'probe'
  /** The peer has reported that it has no state that belongs to its log. */
  requestedSnapshot = false
  /** The last index up to which the peer's durable log is known to equal the leader's. */
  match: Index = 0
  /** The first record that the peer neither holds nor has been sent. */
  next: Index
  /** When the peer last replied in this term. */
  lastContactAt: number
  /** When this leader began to replicate to the peer. */
  readonly trackedSince: number
  /** This run of the peer has announced that it stops. */
  isStopping = false
  /** When part of a larger message last arrived from the peer: its replies wait behind that. */
  lastPartAt = Number.NEGATIVE_INFINITY
  /** When the last append was sent. */
  sentAt = Number.NEGATIVE_INFINITY
  /** When the next append must be sent, even an empty one. */
  appendDueAt = Number.NEGATIVE_INFINITY
  /** The latest read round that the peer has answered without a reject. */
  round = 0
  /** The last answer of this run of the peer had no reject, also not for an outdated directory. */
  isTrusted = false
  /** The peer may have voted for a later leader: that was on another copy of its data directory. */
  isOutdated = false
  /** The latest read round and commit index that were sent. */
  roundSent = 0
  commitSent: Index = 0

  constructor(next: Index, lastContactAt: number, now = lastContactAt) {
    this.next = next
    this.lastContactAt = lastContactAt
    this.trackedSince = now
  }

  /** Records a sent append: `next` advances before the reply arrives. */
  sent(next: Index, commit: Index, round: number, now: number, heartbeatMs: number): void {
    assert(next >= this.next, 'an append never takes next back')
    this.next = next
    this.sentAt = now
    this.appendDueAt = now + heartbeatMs
    this.roundSent = round
    this.commitSent = Math.min(commit, next - 1)
  }

  /** The next append is due at once. */
  askNow(): void {
    this.appendDueAt = Number.NEGATIVE_INFINITY
  }

  /** Takes `match` from a reply. True when it has advanced. */
  acknowledged(match: Index): boolean {
    const advanced = match > this.match
    if (advanced) this.match = match
    if (this.mode !== 'replicate' && match >= this.next - 1) {
      this.mode = 'replicate'
      this.next = match + 1
    } else if (this.next <= match) this.next = match + 1
    return advanced
  }

  /** The peer lacks the record before an append: moves `next` back, by at least one, to where both logs may agree. */
  rejected(reject: Reject, trail: TermTrail): void {
    if (reject.index <= this.match) return
    if (this.mode !== 'replicate' && reject.index !== this.next - 1) return
    const shared = trail.lastWithin(Math.min(reject.hint.index, reject.index - 1), reject.hint.term)
    if (shared === null && this.match < trail.base.index) {
      this.enterSnapshotMode(trail.base.index)
      return
    }
    this.mode = 'probe'
    this.next = Math.max(this.match, shared?.index ?? 0) + 1
    this.appendDueAt = Number.NEGATIVE_INFINITY
  }

  /** Appends in flight may be lost. A peer in probe mode waits for its heartbeat, or failing sends would loop. */
  unreachable(trail: TermTrail): void {
    if (this.mode !== 'replicate') return
    this.mode = 'probe'
    this.next = this.match + 1
    this.appendDueAt = Number.NEGATIVE_INFINITY
    this.rebased(trail)
  }

  /** The peer has restarted and lost what it had only in memory: the leader probes again for what is on its disk. */
  restarted(next: Index, trail: TermTrail): void {
    this.mode = 'probe'
    this.match = 0
    this.round = 0
    this.isTrusted = false
    this.isStopping = false
    this.requestedSnapshot = false
    this.next = next
    this.appendDueAt = Number.NEGATIVE_INFINITY
    this.rebased(trail)
  }

  /** The peer has everything up to `index`, which is committed: the leader probes it there. */
  snapshotInstalled(index: Index): void {
    if (this.mode !== 'snapshot' || index < this.next) return
    this.mode = 'probe'
    this.next = index + 1
    this.appendDueAt = Number.NEGATIVE_INFINITY
  }

  /** The log now begins at `trail.base`. */
  rebased(trail: TermTrail): void {
    if (this.next <= trail.base.index) this.enterSnapshotMode(trail.base.index)
  }

  /** Probes at the base, the oldest known log id; immediately only on entering the mode, or probes would loop. */
  private enterSnapshotMode(base: Index): void {
    if (this.mode !== 'snapshot') this.appendDueAt = Number.NEGATIVE_INFINITY
    this.mode = 'snapshot'
    this.next = base + 1
  }
}
