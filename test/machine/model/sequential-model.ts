// What a single machine without faults makes of the committed scripts. It shares no code with the executor.
import assert from 'node:assert/strict'
import type { EffectResult } from '../../../lib/machine/machine.ts'
import {
  type EffectName,
  type JournalEntry,
  type Operation,
  operationsOn,
  type Read,
  roundedDate,
  type Trace
} from './scripts.ts'

export class SequentialModel {
  /** The waiting timers by name and key. One with a date in the past cannot run before it was set. */
  timers = new Map<string, { readonly due: number; readonly runsAt: number }>()
  /** All requested effects by their data. One that was cancelled or replaced need not run, but may have begun. */
  effects = new Map<string, { readonly name: EffectName; readonly id: string; readonly isWithdrawn: boolean }>()
  readonly results = new Map<string, EffectResult>()
  /** The script that has succeeded with each idempotency key. All calls of a run are within one day. */
  readonly receipts = new Map<string, { readonly id: string; readonly result: unknown }>()
  journalLength = 0
  timerDelayMsMax = 0
  #rows = new Map<number, number>()
  #seats = new Map<number, number>()

  read(read: Read): unknown {
    if (read.kind === 'get') return this.#rows.get(read.key)
    if (read.kind === 'due') return this.timers.get(`${read.name} ${read.key}`)?.due
    const { from, to, reverse, limit } = read.selection
    const all = [...this.#rows].sort(([one], [other]) => one - other)
    const rows =
      read.kind === 'list'
        ? all.filter(([key]) => key >= from && key < to)
        : all.filter(([, count]) => count >= from).sort(([, one], [, other]) => one - other)
    return (reverse ? rows.toReversed() : rows).slice(0, limit)
  }

  givesSeatTwice(operations: readonly Operation[]): boolean {
    const seats = new Map(this.#seats)
    for (const each of operations) if (each.kind === 'seat') seats.set(each.key, each.seat)
    return new Set(seats.values()).size < seats.size
  }

  /** Throws unless the rule has seen what the model sees. */
  perform(id: string, operations: readonly Operation[], { date, seen }: Trace): void {
    const expected = operations.map((operation, at) => this.#performOne(operation, `${id}.${at}`, date, seen[at]))
    assert.deepEqual(seen, expected)
  }

  performAndUndo(id: string, operations: readonly Operation[], trace: Trace): void {
    const [rows, seats] = [new Map(this.#rows), new Map(this.#seats)]
    const [timers, effects] = [new Map(this.timers), new Map(this.effects)]
    this.perform(id, operations, trace)
    this.#rows = rows
    this.#seats = seats
    this.timers = timers
    this.effects = effects
  }

  onJournalEntry(entry: JournalEntry): void {
    if ('key' in entry) this.#onTimer(entry)
    else {
      assert.ok(!this.results.has(entry.data), 'a result reaches its rule once')
      assert.equal(entry.result.id, this.effects.get(entry.data)?.id)
      this.results.set(entry.data, entry.result)
    }
    this.perform(`${this.journalLength++}`, operationsOn(entry), entry)
  }

  #onTimer({ name, key, due, date }: Extract<JournalEntry, { key: number }>): void {
    const timer = this.timers.get(`${name} ${key}`)
    assert.ok(timer !== undefined, 'a timer runs once, and not after its cancellation')
    assert.ok(due === timer.due && date >= due, 'a timer knows its date, and is not early')
    this.timerDelayMsMax = Math.max(this.timerDelayMsMax, date - timer.runsAt)
    this.timers.delete(`${name} ${key}`)
  }

  #performOne(operation: Operation, label: string, date: number, seen: unknown): unknown {
    switch (operation.kind) {
      case 'get':
      case 'list':
      case 'rank':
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
      case 'seat':
        return void this.#seats.set(operation.key, operation.seat)
      case 'request':
        return this.#request(operation.name, operation.name === 'mail' ? (seen as string) : `${operation.key}`, label)
    }
  }

  #request(name: EffectName, id: string, data: string): string {
    const previous = [...this.effects].findLast(([, effect]) => effect.name === name && effect.id === id)
    if (previous !== undefined && !this.results.has(previous[0])) {
      assert.ok(name !== 'mail', 'each derived id is new')
      if (name === 'payment') return id
      this.effects.set(previous[0], { name, id, isWithdrawn: true })
    }
    this.effects.set(data, { name, id, isWithdrawn: false })
    return id
  }
}
