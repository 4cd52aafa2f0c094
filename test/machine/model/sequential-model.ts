// What a single machine without faults makes of the committed scripts. It shares no code with the executor.
import assert from 'node:assert/strict'
import type { EffectResult } from '../../../lib/machine/machine.ts'
import {
  type EffectName,
  hasDerivedId,
  type JournalEntry,
  type Operation,
  operationsOn,
  type Read,
  type Row,
  roundedDate,
  type Trace,
  tableNames,
  uniqueFields
} from './scripts.ts'

export class SequentialModel {
  /** The waiting timers by name and key. One with a date in the past cannot run before it was set. */
  timers = new Map<string, { readonly due: number; readonly runsAt: number }>()
  /** All requested effects by their data. One that was cancelled or replaced need not run, but may have begun. */
  effects = new Map<string, { readonly name: EffectName; readonly id: string; readonly isWithdrawn: boolean }>()
  readonly results = new Map<string, EffectResult>()
  /** The call that has succeeded with each idempotency key. All calls of a run are within one day. */
  readonly receipts = new Map<string, { readonly id: string; readonly result: unknown }>()
  journalLength = 0
  timerDelayMsMax = 0
  #tables = { rows: new Map<number, Row>(), rows2: new Map<number, Row>() }

  read(read: Read): unknown {
    if (read.kind === 'due') return this.timers.get(`${read.name} ${read.key}`)?.due
    if (read.kind === 'get') return this.#tables[read.table].get(read.key)?.count
    const all = [...this.#tables[read.table]].sort(([one], [other]) => one - other)
    if (read.kind === 'find') return all.filter(([, row]) => row[read.field] === read.seat).map(([key]) => key)
    const { from, to, reverse, limit } = read.selection
    const counts = all.map(([key, { count }]) => [key, count] as const)
    const rows =
      read.kind === 'list'
        ? all.filter(([key]) => key >= from && key < to)
        : counts.filter(([, count]) => count >= from).sort(([, one], [, other]) => one - other)
    const selected = (reverse ? rows.toReversed() : rows).slice(0, limit)
    return read.kind === 'count' ? selected.length : selected
  }

  /** Returns the unique fields in which two rows of one table would be equal after these operations. */
  duplicatedFields(operations: readonly Operation[]): string[] {
    return this.#tentatively(() => {
      for (const each of operations) if ('table' in each) this.#performOne(each, '', 0, undefined)
      return uniqueFields.filter(field =>
        tableNames.some(table => {
          const seats = [...this.#tables[table].values()].flatMap(row => row[field] ?? [])
          return new Set(seats).size < seats.length
        })
      )
    })
  }

  /** Throws unless the rule has seen what the model sees. */
  perform(id: string, operations: readonly Operation[], { date, seen }: Trace): void {
    const expected = operations.map((operation, at) => this.#performOne(operation, `${id}.${at}`, date, seen[at]))
    assert.deepEqual(seen, expected)
  }

  performAndUndo(id: string, operations: readonly Operation[], trace: Trace): void {
    this.#tentatively(() => this.perform(id, operations, trace))
  }

  onJournalEntry(entry: JournalEntry): void {
    if ('key' in entry) this.#onTimer(entry)
    else {
      assert.ok(!this.results.has(entry.data), 'a result reaches its rule once')
      assert.equal(entry.result.id, this.effects.get(entry.data)?.id)
      assert.equal(entry.name, this.effects.get(entry.data)?.name)
      this.results.set(entry.data, entry.result)
    }
    this.perform(`${this.journalLength++}`, operationsOn(entry), entry)
  }

  #tentatively<Result>(change: () => Result): Result {
    const tables = { rows: new Map(this.#tables.rows), rows2: new Map(this.#tables.rows2) }
    const [timers, effects] = [new Map(this.timers), new Map(this.effects)]
    const result = change()
    this.#tables = tables
    this.timers = timers
    this.effects = effects
    return result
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
      case 'count':
      case 'find':
      case 'due':
        return this.read(operation)
      case 'add':
      case 'seat': {
        const row = this.#tables[operation.table].get(operation.key) ?? { count: 0 }
        const change = operation.kind === 'seat' ? { [operation.field]: operation.seat } : { count: row.count + 1 }
        return void this.#tables[operation.table].set(operation.key, { ...row, ...change })
      }
      case 'delete':
        return void this.#tables[operation.table].delete(operation.key)
      case 'fill':
        return undefined
      case 'at':
      case 'after': {
        const due = operation.kind === 'at' ? roundedDate(date, operation.ms) : date + operation.ms
        return void this.timers.set(`${operation.name} ${operation.key}`, { due, runsAt: Math.max(due, date) })
      }
      case 'cancel':
        return void this.timers.delete(`${operation.name} ${operation.key}`)
      case 'request':
        return this.#request(
          operation.name,
          hasDerivedId(operation.name) ? (seen as string) : `${operation.key}`,
          label
        )
    }
  }

  #request(name: EffectName, id: string, data: string): string {
    if (hasDerivedId(name)) assert.ok(![...this.effects.values()].some(each => each.id === id), 'a derived id is new')
    const previous = [...this.effects].findLast(([, effect]) => effect.name === name && effect.id === id)
    if (previous !== undefined && !this.results.has(previous[0])) {
      if (name === 'payment') return id
      this.effects.set(previous[0], { name, id, isWithdrawn: true })
    }
    this.effects.set(data, { name, id, isWithdrawn: false })
    return id
  }
}
