// Decides whether an index in memory catches up sooner by a new build. Some libraries visit all their entries in each
// `remove`, so removing a small part of the entries takes far longer than adding all of them again.
//
// The rule: each time that removals have taken a quarter of the time of a build, their pace is applied to the changes
// that are left. If those would take longer than a build, the index is built again. A pause of the process looks like a
// slow removal, but the build that it causes takes at most four times as long as that pause.

const sampleShare = 0.25
/** Queries hardly notice a shorter wait, so a small index keeps its structure. */
const sampleMsMin = 100

/** A changed row has lost its entry, has its first one, or has needed no call of the structure. */
export type ChangeEffect = 'removed' | 'new' | 'none'

/** What the work on one structure has cost. */
export class StructureCosts {
  /** The part of a build that does not depend on the entries: `create`, and the rows that have none. */
  #fixedMs = 0
  #addingMs = 0
  #adds = 0
  #sample = { removingMs: 0, changes: 0 }

  onFixedWork(ms: number): void {
    this.#fixedMs += ms
  }

  onAdded(ms: number): void {
    this.#addingMs += ms
    this.#adds++
  }

  /** Counts a changed row. A build would read a new row too, and one that leaves its entry equal tells nothing. */
  onChange(effect: ChangeEffect, ms: number): void {
    this.#sample.changes++
    if (effect === 'removed') this.#sample.removingMs += ms
    else if (effect === 'new') this.#addingMs += ms
  }

  /**
   * A build must read this row too. It is unknown whether the row is counted already, so the estimate can be too high,
   * and the index then rather catches up.
   */
  onRowWithoutEntry(effect: ChangeEffect, ms: number): void {
    this.#fixedMs += effect === 'removed' ? Math.min(ms, this.#addingMs / this.#adds) : ms
  }

  beginSample(): void {
    this.#sample = { removingMs: 0, changes: 0 }
  }

  /** Call it before each change. It begins the next sample when it has judged one. */
  isBuildSooner(changesLeft: number, entries: { readonly size: number }): boolean {
    const { removingMs, changes } = this.#sample
    if (removingMs < sampleMsMin) return false
    const buildMs = this.#fixedMs + (this.#addingMs / this.#adds) * entries.size
    if (removingMs < sampleShare * buildMs) return false
    this.beginSample()
    return (removingMs / changes) * changesLeft > Math.max(buildMs, sampleMsMin)
  }
}
