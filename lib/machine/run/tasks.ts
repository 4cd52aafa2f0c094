// Stores tasks, which are the timers and effects that wait. They are rows, so they commit with the rule that sets them.
import { shorten } from '../../base/message-text.ts'
import { packValue, unpackValue } from '../values.ts'
import { encodeParts, keySpace, numberPartAt, numberPartBytes } from './keys.ts'
import type { StoredRows, WritableRows } from './stored-rows.ts'

/** All dates are Unix milliseconds. */
export interface Task {
  /** Its kind and name (`taskGroupOf`). */
  readonly group: string
  /** The encoded key of a timer, or the encoded id of an effect. */
  readonly key: string
  /** The source of the ids that a timer makes. It also tells a task from a later one with the same key. */
  readonly seed: string
  /** The date that the rule has asked for. Failures do not change it. */
  readonly due: number
  /** The rule has named a date, and not a duration. */
  readonly hasFixedDate: boolean
  /** When the current wait began, and how long it lasts. */
  readonly waitFrom: number
  readonly waitMs: number
  /** The date of the next attempt. It is the end of the wait, unless the clocks were set back. */
  readonly runAt: number
  readonly failures: number
  /** How many of those attempts were lost together with their leader. */
  readonly losses: number
  readonly lastError: string | null
}

/** A task is stored as the array of these fields. */
const fields = [
  'seed',
  'due',
  'hasFixedDate',
  'waitFrom',
  'waitMs',
  'runAt',
  'failures',
  'losses',
  'lastError'
] as const
const nothing = new Uint8Array(0)
const errorLengthMax = 200
const retryMsMin = 1_000
const retryMsMax = 3_600_000
/** The row of the clock lags by at most this, so that it is seldom written. */
const clockStepMs = 1_000

export function newTask({ group, key, seed, due, hasFixedDate }: Pick<Task, NewTaskField>, date: number): Task {
  // A date in the past joins the end of the queue, so that a timer which keeps setting itself starves no other.
  const runAt = Math.max(due, date)
  const waitMs = runAt - date
  return { group, key, seed, due, hasFixedDate, waitFrom: date, waitMs, runAt, failures: 0, losses: 0, lastError: null }
}

type NewTaskField = 'group' | 'key' | 'seed' | 'due' | 'hasFixedDate'

/** By default, the task waits for a second after its first failure, and twice as long after each further one. */
export function failedTask(task: Task, error: string, date: number, wantedMs = retryMsMin * 2 ** task.failures): Task {
  // The seed spreads the retries of tasks that have failed together.
  const share = 1 - Number.parseInt(task.seed.slice(0, 2), 16) / 1_024
  const waitMs = Math.floor(share * Math.min(retryMsMax, wantedMs))
  const lastError = shorten(error, errorLengthMax)
  return { ...task, waitFrom: date, waitMs, runAt: date + waitMs, failures: task.failures + 1, lastError }
}

/** A task that a corrected clock has moved forward is due at its new date. */
export function dueDateOf({ due, runAt }: Task): Date {
  return new Date(Math.min(due, runAt))
}

export function readTask(rows: StoredRows, group: string, key: string): Task | null {
  const bytes = rows.get(keySpace.task + group + key)
  if (bytes === null) return null
  const values = unpackValue(bytes) as readonly unknown[]
  const task: Record<string, unknown> = { group, key }
  for (const [at, field] of fields.entries()) task[field] = values[at]
  return task as unknown as Task
}

export function readTaskData(rows: StoredRows, { group, key }: Task): unknown {
  const bytes = rows.get(keySpace.data + group + key)
  return bytes === null ? undefined : unpackValue(bytes)
}

/** Stores a task in place of `previous`. Its data has a row of its own, so that recording a failure writes little. */
export function putTask(rows: WritableRows, task: Task, previous: Task | null, data?: Uint8Array): void {
  const { group, key } = task
  if (previous !== null) putEntries(rows, previous, null)
  putEntries(rows, task, nothing)
  rows.put(keySpace.task + group + key, packValue(fields.map(field => task[field])))
  if (data !== undefined) rows.put(keySpace.data + group + key, data)
  const date = task.runAt - task.waitMs
  if (date > latestStoredDate(rows) + clockStepMs) rows.put(keySpace.clock, packValue(date))
}

export function deleteTask(rows: WritableRows, task: Task): void {
  const { group, key } = task
  putEntries(rows, task, null)
  rows.put(keySpace.task + group + key, null)
  if (rows.get(keySpace.data + group + key) !== null) rows.put(keySpace.data + group + key, null)
}

export function latestStoredDate(rows: StoredRows): number {
  const bytes = rows.get(keySpace.clock)
  return bytes === null ? 0 : (unpackValue(bytes) as number)
}

function putEntries(rows: WritableRows, { group, key, runAt, due, failures }: Task, value: Uint8Array | null): void {
  rows.put(keySpace.queue + group + encodeParts(runAt) + key, value)
  if (failures > 0) rows.put(keySpace.failing + group + encodeParts(due) + key, value)
}

/** The group in a stored key of any space of tasks. */
export function taskGroupIn(stored: string): string {
  return stored.slice(1, stored.indexOf('\0') + 1)
}

/** Takes apart the stored key of an entry in a queue, or among the failing tasks. */
export function parseTaskEntry(stored: string): { group: string; date: number; key: string } {
  const group = taskGroupIn(stored)
  const dateAt = 1 + group.length
  return { group, date: numberPartAt(stored, dateAt), key: stored.slice(dateAt + numberPartBytes) }
}
