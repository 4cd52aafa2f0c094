// Carries out `attempt-policy.ts` for one leader: stores its notes and records, and counts its predecessor's losses.
import { assert } from '../../../base/assert.ts'
import { unpackValue } from '../../values.ts'
import { keySpace, kindIn, nameIn, rangeUnder } from '../rows/keys.ts'
import type { RowChange } from '../rows/stored-rows.ts'
import type { RunnerParts, RunnerTurn } from '../runner.ts'
import {
  type AttemptPlan,
  type AttemptRecord,
  afterLoss,
  cleanRecord,
  nameRestMs,
  planAttempt,
  type Suspect,
  soloWaitMs
} from './attempt-policy.ts'
import { putAttemptRecord } from './attempt-records.ts'
import { putTask, readTask, type Task } from './stored-tasks.ts'

/** Admits attempts for the runners of both timers and effects. */
export class Attempts {
  /** An attempt that is admitted now may begin once this revision is applied. */
  revision = 0
  /** While the leader prepares to leave, it begins no effect and no suspect. */
  isDraining = false
  readonly #parts: RunnerParts
  /** The pending records, by the groups of their tasks. */
  readonly #records = new Map<string, AttemptRecord>()
  readonly #ownNotes = new Set<string>()
  /** The groups whose next task is a suspect that waits for its turn. */
  readonly #waiting = new Set<string>()
  #hasTakenOver = false

  constructor(parts: RunnerParts) {
    this.#parts = parts
  }

  /** Whether a successor would find no attempt to count as lost. */
  get isSettled(): boolean {
    return this.#parts.applied.revision >= this.revision && [...this.#records.values()].every(({ solo }) => !solo)
  }

  recordOf(group: string): AttemptRecord {
    return this.#records.get(group) ?? cleanRecord
  }

  /** A step has changed the row of a record. */
  onChanged({ key, value }: RowChange): void {
    if (value === null) this.#records.delete(key.slice(1))
    else this.#records.set(key.slice(1), unpackValue(value) as AttemptRecord)
  }

  /** Returns the milliseconds until `admit` may be asked about a task of the group. */
  waitMs(group: string, date: number): number {
    const record = this.recordOf(group)
    if (record.solo !== null) return Number.POSITIVE_INFINITY
    return Math.max(nameRestMs(record, date), this.#waiting.has(group) ? this.#soloWaitMs(date) : 0)
  }

  /** Counts the predecessor's lost attempts, once. The executor calls it in each turn, even while tasks are paused. */
  takeOver(turn: Pick<RunnerTurn, 'date' | 'step'>): void {
    if (this.#hasTakenOver) return
    const lost = turn.step(() => this.#countLosses(turn.date))
    this.#hasTakenOver = true
    for (const { task } of lost) {
      const monitor = this.#parts.host.monitors[kindIn(task.group)].get(nameIn(task.group))
      monitor?.onLostAttempt(task.waitMs)
    }
  }

  /**
   * Stores what must precede an attempt of a due task, and returns how it runs. With `blocked`, its name must wait.
   * @param isAlone - No other attempt of its name is under way.
   */
  admit(task: Task, isAlone: boolean, turn: RunnerTurn): AttemptPlan['kind'] | 'blocked' {
    assert(this.#hasTakenOver, 'a leader counts the lost attempts before it admits one')
    const { pending } = this.#parts
    const { group, key, seed } = task
    const plan = this.#plan(task, turn.date)
    this.#waiting.delete(group)
    if (plan.kind === 'later') turn.step(() => putTask(pending, plan.task, task))
    if (plan.kind !== 'solo') return plan.kind
    if (!isAlone || this.#soloWaitMs(turn.date) > 0) {
      this.#waiting.add(group)
      return 'blocked'
    }
    this.#write(turn, () => {
      putTask(pending, { ...task, isNoted: true }, task)
      putAttemptRecord(pending, group, { ...this.recordOf(group), solo: { key, seed, date: turn.date } }, turn.date)
    })
    return 'solo'
  }

  /** Notes tasks that the predecessor may have been running, except for the suspects among them. */
  note(inherited: readonly Task[], turn: RunnerTurn): void {
    const tasks = inherited.filter(task => this.#plan(task, turn.date).kind === 'together')
    if (tasks.length === 0) return
    this.#write(turn, () => {
      for (const task of tasks) putTask(this.#parts.pending, { ...task, isNoted: true }, task)
    })
    for (const { group, key } of tasks) this.#ownNotes.add(group + key)
  }

  /** Clears the record of a suspect once its end is stored. That reads no rows, so it cannot be interrupted. */
  onEnded({ group, key }: Task, turn: RunnerTurn): void {
    const record = this.recordOf(group)
    if (record.solo?.key !== key) return
    const ended = { ...record, hasProgress: true, solo: null }
    this.#write(turn, () => putAttemptRecord(this.#parts.pending, group, ended, turn.date))
  }

  #plan(task: Task, date: number): AttemptPlan {
    const hasOwnNote = task.isNoted && this.#ownNotes.has(task.group + task.key)
    return planAttempt(task, hasOwnNote, this.recordOf(task.group), date)
  }

  #soloWaitMs(date: number): number {
    return this.isDraining ? Number.POSITIVE_INFINITY : soloWaitMs(this.#records.values(), date)
  }

  #write(turn: RunnerTurn, change: () => void): void {
    turn.step(change)
    this.revision = turn.revision
  }

  /** Writes each record again, which removes the decayed ones, and reports the others to `onChanged`. */
  #countLosses(date: number): Suspect[] {
    const { pending } = this.#parts
    const stored = [...pending.scan(rangeUnder(keySpace.attempt))]
    const suspects: Suspect[] = []
    for (const { key, value } of stored) {
      const group = key.slice(1)
      // A leader of 0.8.0 may have left its row without a group. It also removes the note of a task that it attempts.
      const record = group === '' ? cleanRecord : (unpackValue(value) as AttemptRecord)
      const task = record.solo && readTask(pending, group, record.solo.key)
      if (task?.isNoted) suspects.push({ task, record })
      else putAttemptRecord(pending, group, { ...record, solo: null }, date)
    }
    const lost = afterLoss(suspects, date)
    for (const { task, record } of lost) {
      putTask(pending, task, readTask(pending, task.group, task.key))
      putAttemptRecord(pending, task.group, record, date)
    }
    return lost
  }
}
