// Sums up what a run of `undo --writes` has done, or what it would do.
import type { StoredJob } from '../../queue/format/job-transitions.ts'
import type { SelectedTransaction } from './selected-transaction.ts'
import type { ValueAfterUndo } from './undo-batch.ts'
import {
  isDifference,
  type KeptTransaction,
  type TakenBack,
  type UndoDecision,
  type UntouchedJob
} from './undo-rule.ts'

/** The result of a run. Keys have one character for each byte, and a job goes by the key of its record. */
export class UndoReport {
  /** The last decision on each selected transaction, newest first. */
  readonly decisions = new Map<SelectedTransaction, UndoDecision>()
  /** The value that each key gets. */
  readonly keys = new Map<string, ValueAfterUndo>()
  /** The integers that go back although nobody has said that they issue no ids. */
  readonly counters = new Set<string>()
  /** The keys whose writes stay because of `--leave`. */
  readonly leftKeys = new Set<string>()
  /** For each id, whether a job was waiting before the run, and which one is afterwards. */
  readonly #jobs = new Map<string, { readonly wasWaiting: boolean; readonly job: StoredJob | null }>()

  /** Each selected transaction counts in exactly one of `undone`, `alreadyUndone`, `left`, `internal` and `kept`. */
  get undone(): number {
    return this.#count('undone')
  }

  get alreadyUndone(): number {
    return this.#count('alreadyUndone')
  }

  get left(): number {
    return this.#count('left')
  }

  get internal(): number {
    return this.#count('internal')
  }

  get kept(): KeptTransaction[] {
    return [...this.decisions.values()].flatMap(decision => (decision.kind === 'kept' ? decision.kept : []))
  }

  /**
   * The transactions to decide again after a refusal, newest first. A job that is no difference can become one, because
   * it returns when the refused transaction that has removed it is taken back after all.
   */
  get reconsidered(): SelectedTransaction[] {
    return [...this.decisions].flatMap(([transaction, { kind }]) =>
      kind === 'kept' || transaction.jobs.length > 0 ? transaction : []
    )
  }

  get expiredKeys(): number {
    return [...this.keys.values()].filter(value => value === 'expired').length
  }

  get removedJobs(): string[] {
    return [...this.#jobs].flatMap(([key, { wasWaiting, job }]) => (wasWaiting && job === null ? key : []))
  }

  get returnedJobs(): { readonly key: string; readonly job: StoredJob }[] {
    return [...this.#jobs].flatMap(([key, { job }]) => (job === null ? [] : { key, job }))
  }

  /** Names each job once, with a reason that is a difference if it has one. */
  get untouchedJobs(): UntouchedJob[] {
    const all = [...this.decisions.values()]
      .flatMap(each => (each.kind === 'kept' ? [] : each.untouchedJobs))
      // The undo of an older transaction may have returned a job, which takes the id again.
      .filter(({ key, reason }) => reason !== 'forgotten' || this.#jobs.get(key)?.job == null)
    return [...new Map([...all, ...all.filter(isDifference)].map(job => [job.key, job])).values()]
  }

  /** Adds a batch. A transaction may be decided several times: for each page, and after a refusal. */
  add(decisions: ReadonlyMap<SelectedTransaction, UndoDecision>, values: ReadonlyMap<string, ValueAfterUndo>): void {
    for (const [key, value] of values) this.keys.set(key, value)
    for (const [transaction, decision] of decisions) {
      const isOwnWork = decision.kind === 'alreadyUndone' && this.decisions.get(transaction)?.kind === 'undone'
      this.decisions.set(transaction, isOwnWork ? { ...decision, kind: 'undone' } : decision)
      if (decision.kind !== 'kept') this.#addWrites(decision)
    }
  }

  #addWrites({ restored, left, jobs }: TakenBack): void {
    // A lowered integer is named too, since it may count ids down.
    for (const { timeline, treatment, difference, isDeletion } of restored)
      if (treatment === undefined && !isDeletion && (difference ?? 0n) !== 0n) this.counters.add(timeline.key)
    for (const { timeline } of left) this.leftKeys.add(timeline.key)
    for (const { timeline, before, after } of jobs) {
      const wasWaiting = this.#jobs.get(timeline.key)?.wasWaiting ?? after !== null
      this.#jobs.set(timeline.key, { wasWaiting, job: before })
    }
  }

  #count(kind: UndoDecision['kind']): number {
    return [...this.decisions.values()].filter(decision => decision.kind === kind).length
  }
}
