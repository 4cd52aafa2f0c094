// What a single machine without faults makes of the committed scripts. It shares no code with the executor.
import assert from 'node:assert/strict'
import { type JournalEntry, type Operation, operationsOfTimer, type Read, roundedDate, type Trace } from './scripts.ts'

export class SequentialModel {
  /** The waiting timers by name and key. One with a date in the past cannot run before it was set. */
  timers = new Map<string, { readonly due: number; readonly runsAt: number }>()
  /** The data of each effect that was ever requested, by its name and id. */
  effects = new Map<string, string>()
  /** An administrator has cancelled these effects, which may have begun before. */
  readonly cancelledEffects = new Set<string>()
  /** The script that has succeeded with each idempotency key. All calls of a run are within one day. */
  readonly receipts = new Map<string, { readonly id: string; readonly result: unknown }>()
  journalLength = 0
  timerDelayMsMax = 0
  #rows = new Map<number, number>()

  read(read: Read): unknown {
    if (read.kind === 'get') return this.#rows.get(read.key)
    if (read.kind === 'due') return this.timers.get(`${read.name} ${read.key}`)?.due
    const { from, to, reverse, limit } = read.selection
    const rows = [...this.#rows].filter(([key]) => key >= from && key < to).sort(([one], [other]) => one - other)
    return (reverse ? rows.toReversed() : rows).slice(0, limit)
  }

  /** Throws unless the rule has seen what the model sees. */
  perform(id: string, operations: readonly Operation[], { date, seen }: Trace): void {
    const expected = operations.map((operation, at) => this.#performOne(operation, `${id}.${at}`, date, seen[at]))
    assert.deepEqual(seen, expected)
  }

  performAndUndo(id: string, operations: readonly Operation[], trace: Trace): void {
    const [rows, timers, effects] = [new Map(this.#rows), new Map(this.timers), new Map(this.effects)]
    this.perform(id, operations, trace)
    this.#rows = rows
    this.timers = timers
    this.effects = effects
  }

  onJournalEntry(entry: JournalEntry): void {
    const { name, key, due, date } = entry
    const timer = this.timers.get(`${name} ${key}`)
    assert.ok(timer !== undefined, 'a timer runs once, and not after its cancellation')
    assert.ok(due === timer.due && date >= due, 'a timer knows its date, and is not early')
    this.timerDelayMsMax = Math.max(this.timerDelayMsMax, date - timer.runsAt)
    this.timers.delete(`${name} ${key}`)
    this.perform(`${this.journalLength++}`, operationsOfTimer(key), entry)
  }

  #performOne(operation: Operation, label: string, date: number, seen: unknown): unknown {
    switch (operation.kind) {
      case 'get':
      case 'list':
      case 'due':
        return this.read(operation)
      case 'add':
        return void this.#rows.set(operation.key, (this.#rows.get(operation.key) ?? 0) + 1)
      case 'delete':
        return void this.#rows.delete(operation.key)
      case 'fill':
        return undefined
      case 'at':
      case 'after': {
        const due = operation.kind === 'at' ? roundedDate(date, operation.ms) : date + operation.ms
        return void this.timers.set(`${operation.name} ${operation.key}`, { due, runsAt: Math.max(due, date) })
      }
      case 'cancel':
        return void this.timers.delete(`${operation.name} ${operation.key}`)
      case 'request': {
        const effect = `${operation.name} ${seen as string}`
        assert.ok(!this.effects.has(effect), 'each effect has an id of its own')
        this.effects.set(effect, label)
        return seen
      }
    }
  }
}
