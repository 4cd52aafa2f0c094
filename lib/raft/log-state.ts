// The log as the core sees it: the term of each record, the commit and durable indexes, and the unwritten blocks.
//
//   base <= commit <= last        compaction never passes commit
//   base <= durable <= last       on the disk of this node; commit may be ahead of it
//
// Raft's decisions need only the term at an index, and terms change rarely. `TermTrail` therefore stores just the first
// index of each term, and the core never has to wait for the disk to look up a record.
//
// Disk writes are asynchronous, so the log can be truncated while a write is pending. Each pending write remembers the
// index that it makes durable, and a truncation lowers that index. Otherwise its completion would count for the records
// that replaced the truncated ones, and the node would acknowledge data that is not on its disk.
import { AssertionError, assert } from '../base/assert.ts'
import { partitionPoint } from '../base/structures/binary-search.ts'
import type { Persist } from './interface.ts'
import type { Block, HardState, Index, LogId, Term } from './types.ts'
import { lastIndexOf } from './types.ts'

interface Write {
  readonly writeId: number
  index: Index
}

/** The leader is missing committed entries: a majority has lost them through faults that no member could detect. */
export class CommittedEntriesLost extends AssertionError {}

/** This log dates from when the node was the sole voter, and the other members have moved on since. */
export class LogOutdated extends AssertionError {
  constructor() {
    super('this data directory is older than those of the other members: the leader brings it up to date')
  }
}

/** The positions in the log, and the changes that the next `Persist` will write. */
export class LogState {
  readonly trail: TermTrail
  /** The last committed and the last durable index. Only this class changes them. */
  commit: Index
  durable: Index
  /** Pending writes, oldest first. */
  readonly #writes: Write[] = []
  #lastWriteId = 0
  /** The last index that `take` has handed out for writing. */
  #handed: Index
  #truncateAfter: Index | null = null
  #blocks: Block[] = []

  constructor(base: LogId, last: LogId, terms: readonly LogId[], commit: Index = base.index) {
    this.trail = new TermTrail(base, terms, last.index)
    assert(this.last.term === last.term, 'the last record is of the last term', { last, terms })
    assert(commit >= base.index && commit <= last.index, 'what is committed at the start is in the log', {
      base,
      commit,
      last
    })
    this.commit = commit
    this.durable = last.index
    this.#handed = last.index
  }

  get base(): LogId {
    return this.trail.base
  }

  get last(): LogId {
    return this.trail.last
  }

  append(block: Block): void {
    assert(block.first === this.trail.last.index + 1, 'a block follows the end of the log', {
      first: block.first,
      last: this.last
    })
    this.trail.append(block.term, lastIndexOf(block))
    this.#blocks.push(block)
  }

  /** Removes all records above `index`, the end of a block. */
  truncate(index: Index): void {
    if (index < this.commit)
      throw new CommittedEntriesLost(`no committed record is truncated (index: ${index}, commit: ${this.commit})`)
    this.trail.truncate(index)
    while ((this.#blocks.at(-1)?.first ?? 0) > index) this.#blocks.pop()
    for (const write of this.#writes) write.index = Math.min(write.index, index)
    this.durable = Math.min(this.durable, index)
    if (this.#handed <= index) return
    this.#handed = index
    this.#truncateAfter = index
  }

  commitTo(index: Index): void {
    assert(index >= this.commit && index <= this.trail.last.index, 'the commit index rises within the log', {
      index,
      commit: this.commit,
      last: this.last
    })
    this.commit = index
  }

  compact(base: LogId): void {
    assert(base.index <= this.commit, 'only what is committed is compacted', { base, commit: this.commit })
    assert(base.index <= this.durable, 'only what is durable is compacted', { base, durable: this.durable })
    if (base.index >= this.base.index) this.trail.compact({ term: base.term, index: base.index })
  }

  /** Returns everything that is not yet written as one write; null when there is nothing. */
  take(hardState: HardState | null, markIntact: boolean): Persist | null {
    if (hardState === null && !markIntact && this.#truncateAfter === null && this.#blocks.length === 0) return null
    const persist: Persist = {
      writeId: ++this.#lastWriteId,
      hardState,
      truncateAfter: this.#truncateAfter,
      blocks: this.#blocks,
      markIntact
    }
    const { index } = this.trail.last
    this.#truncateAfter = null
    this.#blocks = []
    this.#handed = index
    this.#writes.push({ writeId: this.#lastWriteId, index })
    return persist
  }

  /** All writes up to `writeId` are durable. */
  persisted(writeId: number): void {
    assert(writeId <= this.#lastWriteId, 'only what was handed out can be durable', {
      writeId,
      last: this.#lastWriteId
    })
    while (this.#writes.length > 0 && this.#writes[0]!.writeId <= writeId) {
      this.durable = Math.max(this.durable, this.#writes.shift()!.index)
    }
  }

  /** Returns the last record that this log may share with a log that has `term` at `index`; otherwise the base. */
  hintFor(index: Index, term: Term): LogId {
    return this.trail.lastWithin(index, term) ?? this.base
  }
}

/**
 * The term of every record in the log. Terms never decrease along a log, so the first record of each term is enough.
 *
 * Invariant: `starts` increases strictly in term and index.
 * Its first element is above `base`, and its last is at or below `last`.
 */
export class TermTrail {
  /** Where the log begins and ends. Only this class changes them. */
  base: LogId
  last: LogId
  #starts: LogId[]
  /** Number of `#starts` that have been checked since their last change. */
  #checked = 0

  /** Creates the trail from the first record of each term above `base`, in ascending order, and the end of the log. */
  constructor(base: LogId, starts: readonly LogId[], lastIndex: Index) {
    this.base = base
    this.#starts = starts.map(start => ({ term: start.term, index: start.index }))
    this.last = { term: (starts.at(-1) ?? base).term, index: lastIndex }
    this.check()
  }

  get starts(): readonly LogId[] {
    return this.#starts
  }

  /** The term of the record at `index`, from the base to the end of the log; -1 outside. */
  termAt(index: Index): Term {
    if (index < this.base.index || index > this.last.index) return -1
    // Most lookups are for the latest term.
    if (index >= (this.#starts.at(-1) ?? this.base).index) return this.last.term
    return this.#starts[this.#countUntil(start => start.index <= index) - 1]?.term ?? this.base.term
  }

  holds(id: LogId): boolean {
    return this.termAt(id.index) === id.term
  }

  /** Adds records of `term` up to `lastIndex`, after the end. */
  append(term: Term, lastIndex: Index): void {
    assert(term >= this.last.term, 'terms never fall along the log', { term, last: this.last })
    assert(lastIndex > this.last.index, 'what is appended ends after the log', { lastIndex, last: this.last })
    if (term > this.last.term || this.#starts.length === 0) this.#starts.push({ term, index: this.last.index + 1 })
    this.last = { term, index: lastIndex }
  }

  /** Removes all records above `index`. */
  truncate(index: Index): void {
    assert(index >= this.base.index && index <= this.last.index, 'a truncation ends within the log', {
      index,
      base: this.base,
      last: this.last
    })
    while ((this.#starts.at(-1)?.index ?? 0) > index) this.#starts.pop()
    this.#checked = Math.min(this.#checked, this.#starts.length)
    this.last = { term: (this.#starts.at(-1) ?? this.base).term, index }
  }

  /** Removes all records at or below `base`, which is a record of the log. */
  compact(base: LogId): void {
    assert(this.holds(base), 'the new base is a record of the log', { base, last: this.last, starts: this.#starts })
    const next: LogId[] = []
    for (const [at, start] of this.#starts.entries()) {
      const end = this.#starts[at + 1]?.index ?? this.last.index + 1
      if (end <= base.index + 1) continue
      next.push(start.index > base.index ? start : { term: start.term, index: base.index + 1 })
    }
    this.#starts = next
    this.#checked = 0
    this.base = base
  }

  /**
   * Returns the last record at or before `index` whose term is at most `term`, or null if that is before the base. This
   * lets a leader skip a whole term with each rejected probe (paper 5.3, last paragraphs).
   */
  lastWithin(index: Index, term: Term): LogId | null {
    const end = Math.min(index, this.last.index)
    if (end < this.base.index) return null
    const count = this.#countUntil(start => start.index <= end && start.term <= term)
    const start = this.#starts[count - 1]
    if (start === undefined) return this.base.term <= term ? this.base : null
    const next = this.#starts[count]?.index ?? Number.POSITIVE_INFINITY
    return { term: start.term, index: Math.min(end, next - 1) }
  }

  /** Checks only the changes since the last call, so that the cost does not grow with the number of terms. */
  check(): void {
    const [first] = this.#starts
    for (let at = this.#checked; at < this.#starts.length; at++) {
      const start = this.#starts[at]!
      const before = this.#starts[at - 1] ?? this.base
      assert(start.index > before.index, 'terms begin one after the other', { before, start })
      assert(at === 0 ? start.term >= before.term : start.term > before.term, 'terms rise along the trail', {
        before,
        start
      })
    }
    this.#checked = this.#starts.length
    assert(first === undefined || first.index === this.base.index + 1, 'the trail begins at the base', this)
    assert((this.#starts.at(-1) ?? this.base).index <= this.last.index, 'the trail ends with the log', this)
    assert(this.#starts.length > 0 || this.last.index === this.base.index, 'each record has a term', this)
  }

  /** Number of leading terms that satisfy `holds`, which is true up to one term and false after it. */
  #countUntil(holds: (start: LogId) => boolean): number {
    return partitionPoint(this.#starts.length, at => holds(this.#starts[at]!))
  }
}
