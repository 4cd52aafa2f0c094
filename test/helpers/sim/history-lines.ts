// Writes a history as the JSON lines that `stretto check-history` reads.

import type { OperationOutcome } from '../../../lib/sim/history/history.ts'
import type { StoreOperation } from '../../../lib/sim/history/history-file.ts'

/** Formats a history. Concurrent operations of one process get different process names. */
export function* historyLines(operations: readonly StoreOperation[]): Generator<string> {
  const processes = new Processes()
  for (const { operation, type, time } of eventsOf(operations)) {
    const { input } = operation
    const process = type === 'invoke' ? processes.take(operation) : processes.release(operation)
    const head = { process, type, f: input.f }
    if (input.f === 'txn') {
      const value = type === 'ok' ? operation.output : input.steps
      yield JSON.stringify({ ...head, key: null, value, time })
    } else {
      const asked = 'value' in input ? input.value : null
      const value = type === 'ok' && input.f === 'get' ? operation.output : asked
      const condition = input.f === 'cas' ? { expected: input.expected } : {}
      yield JSON.stringify({ ...head, key: input.key, value, ...condition, time })
    }
  }
}

interface HistoryEvent {
  readonly operation: StoreOperation
  readonly type: 'invoke' | OperationOutcome
  readonly position: number
  readonly time: number
}

function eventsOf(operations: readonly StoreOperation[]): HistoryEvent[] {
  const events: HistoryEvent[] = []
  for (const operation of operations) {
    const { invoked, ended, invokedTime, endedTime, outcome } = operation
    events.push({ operation, type: 'invoke', position: invoked, time: invokedTime })
    if (endedTime !== undefined && outcome !== 'info') {
      events.push({ operation, type: outcome, position: ended, time: endedTime })
    }
  }
  return events.sort((a, b) => a.position - b.position)
}

/** Assigns process names so that each process has one operation at a time. */
class Processes {
  readonly #names = new Map<StoreOperation, string | number>()
  readonly #free = new Map<string | number, (string | number)[]>()
  readonly #counts = new Map<string | number, number>()

  take(operation: StoreOperation): string | number {
    const { process } = operation
    let name = this.#free.get(process)?.pop()
    if (name === undefined) {
      const count = (this.#counts.get(process) ?? 0) + 1
      this.#counts.set(process, count)
      name = count === 1 ? process : `${process}/${count}`
    }
    this.#names.set(operation, name)
    return name
  }

  release(operation: StoreOperation): string | number {
    const name = this.#names.get(operation)!
    const free = this.#free.get(operation.process)
    if (free === undefined) this.#free.set(operation.process, [name])
    else free.push(name)
    return name
  }
}
