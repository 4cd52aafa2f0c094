// Sums up what a run of `undo --writes` has done, or what it would do.
import type { SelectedTransaction } from './selected-transactions.ts'
import type { KeptTransaction, UndoBatch, UndoDecision } from './undo-batch.ts'

/** The result of a run. Keys have one character for each byte. */
export class UndoReport {
  /** Each selected transaction counts in exactly one of `undone`, `alreadyUndone`, `internal` and `kept`. */
  undone = 0
  alreadyUndone = 0
  internal = 0
  removedJobs = 0
  untouchedJobs = 0
  /** The value that each key gets. A key is deleted if it was `absent` before, or if its entry has `expired` since. */
  readonly keys = new Map<string, Uint8Array | 'absent' | 'expired'>()
  /** The keys of counters that go back although no transaction ties them to the records that use their numbers. */
  readonly counters = new Set<string>()
  readonly #keptByRevision = new Map<number, KeptTransaction>()

  get kept(): KeptTransaction[] {
    return [...this.#keptByRevision.values()]
  }

  /** A later decision replaces the one to keep a transaction. */
  add(transaction: SelectedTransaction, decision: UndoDecision, { expiryOf }: UndoBatch): void {
    if (decision.kind === 'kept') this.#keptByRevision.set(transaction.revision, decision.kept)
    else if (decision.kind !== 'page') {
      this.#keptByRevision.delete(transaction.revision)
      this[decision.kind]++
    }
    if (decision.kind !== 'undone' && decision.kind !== 'page') return
    this.removedJobs += decision.removedJobs
    if (decision.kind === 'undone') this.untouchedJobs += decision.untouchedJobs
    const { raised } = transaction.counters
    for (const { timeline, previous } of decision.writes) {
      if (previous === null) this.keys.set(timeline.key, 'absent')
      else this.keys.set(timeline.key, expiryOf(previous) === 'expired' ? 'expired' : previous.value)
      if (raised === timeline.key || (raised !== null && !transaction.isUndo)) this.counters.add(timeline.key)
    }
  }
}
