// The record of one node that the checks keep over all its runs. The node never sees it.

import type { Node } from '../../node/node.ts'
import {
  type Block,
  type ChainedLogId,
  compareLogIds,
  type Index,
  type LogId,
  logOrigin,
  type MemberKey,
  type Term
} from '../../raft/types.ts'
import type { Log } from '../../storage/log/log.ts'
import type { SimNode } from '../node/sim-node.ts'
import { endOf, OracleLog } from '../oracle/log.ts'

/** What one node has written, acknowledged and applied, as the checks remember it across crashes. */
export class NodeRecord {
  readonly node: SimNode
  readonly log = new OracleLog()
  /** Member key in the current run. */
  key: MemberKey = ''
  /** Number of runs that have begun. */
  runs = 0
  term: Term = 0
  commit: Index = 0
  applied: Index = 0
  /** The last term that it has led; 0 for none. */
  ledTerm: Term = 0
  /** Since when it has led during its replay although another voter could serve; null if it does not. */
  blocksSince: number | null = null
  /** The boot number of its present run. */
  boot = 0
  /** The log at the end of the last run. */
  endedLog: { readonly log: Log; readonly base: Index; readonly tail: Index } | null = null
  /** The highest entry that it has acknowledged to a leader, or counted on its own disk as a leader. */
  lastAcknowledged: LogId = logOrigin
  /** While it leads: the `match` of each peer, and the earliest run of the peer that has acknowledged it. */
  readonly matches = new Map<MemberKey, { match: Index; run: number }>()
  /** Acknowledgements in each term: the highest index of each run, if it is above that of all runs before. */
  readonly #acknowledged = new Map<Term, { match: Index; readonly run: number }[]>()
  /** The highest acknowledged index of each boot in each term. */
  readonly #acknowledgedInBoot = new Map<string, Index>()
  /** Base of its log at the last check. */
  base: Index = 0
  flushed: Index = 0
  /** Number of its present state. */
  state = 0
  /** Number of truncations of its log at the last check. */
  truncations = 0
  /** Position of the next entry for its state machine, among all executed entries. */
  next = 0
  executed: Index = 0
  /** The requests of a leader that repairs this log, each below the one before, since its match last changed. */
  repair = { term: 0, match: 0, lowest: Number.POSITIVE_INFINITY, steps: 0 }
  /** Number of writes that its disk has rejected. */
  rejections = 0
  /** Time of the last rejection. */
  rejectedAt = 0
  /** The run that must end because of it; null for none. */
  rejectedIn: Node | null = null

  constructor(node: SimNode) {
    this.node = node
  }

  raiseLastAcknowledged(id: LogId): void {
    if (compareLogIds(id, this.lastAcknowledged) > 0) this.lastAcknowledged = { term: id.term, index: id.index }
  }

  acknowledge(term: Term, match: Index): void {
    const name = `${this.boot}@${term}`
    this.#acknowledgedInBoot.set(name, Math.max(match, this.#acknowledgedInBoot.get(name) ?? 0))
    let runs = this.#acknowledged.get(term)
    if (runs === undefined) this.#acknowledged.set(term, (runs = []))
    const last = runs.at(-1)
    if (last !== undefined && last.match >= match) return
    if (last?.run === this.runs) last.match = match
    else runs.push({ match, run: this.runs })
  }

  /** The first run that has acknowledged this index in this term; null if none has. */
  runThatAcknowledged(term: Term, match: Index): number | null {
    return this.#acknowledged.get(term)?.find(known => known.match >= match)?.run ?? null
  }

  hasAcknowledgedInBoot(boot: number, term: Term, match: Index): boolean {
    return (this.#acknowledgedInBoot.get(`${boot}@${term}`) ?? 0) >= match
  }

  /** Its disk had this entry, and the node had acknowledged it, before the disk was corrupt or lost. */
  hasHeld(id: LogId): boolean {
    return (this.node.corrupt || this.node.diskLost) && compareLogIds(this.lastAcknowledged, id) >= 0
  }

  /**
   * Updates the expected log from the log of the node. Returns true if entries were truncated. @throws Violation if the
   * log has a gap, other entries before its new ones, or a decreasing term
   */
  follow(log: Log, stored: (block: Block) => void): boolean {
    const truncated = log.truncations !== this.truncations
    if (truncated) this.#truncateTo(log)
    this.truncations = log.truncations
    if (log.tail.index <= this.log.last.index) return truncated
    for (const block of log.readCached(this.log.last.index + 1, Number.POSITIVE_INFINITY) ?? []) {
      this.log.append(endOf(block))
      stored(block)
    }
    return truncated
  }

  /**
   * Truncates the expected log where the log of the node differs. Blocks that are not in memory any more are durable
   * and equal.
   */
  #truncateTo(log: Log): void {
    for (;;) {
      const end = this.log.ends.at(-1)
      if (end === undefined) return
      const block = end.index > log.tail.index ? undefined : log.readCached(end.index, 1)?.[0]
      const gone = end.index > log.tail.index || (block !== undefined && block.chain !== end.chain)
      if (!gone) return
      this.log.ends.pop()
    }
  }

  /** Resets what belongs to one run. The next one may begin with a lower commit index, but not with a lower term. */
  forgetRun(): void {
    this.commit = 0
    this.applied = 0
    this.ledTerm = 0
    this.blocksSince = null
    this.matches.clear()
    this.rejectedIn = null
  }

  endAt(index: Index): ChainedLogId | null {
    return index === this.log.base.index ? this.log.base : this.log.endAt(index)
  }
}
