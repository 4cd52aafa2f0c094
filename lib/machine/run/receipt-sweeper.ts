// Deletes the receipts of idempotency keys once they have expired. `receipts.ts` has their layout.
import type { ExecutionTerms } from '../../state/executor.ts'
import { receiptPrefixes } from './receipts.ts'
import { numberPartAt, numberPartBytes, rangeUnder } from './rows/keys.ts'
import { firstRows, type RowChange, type WritableRows } from './rows/stored-rows.ts'
import type { Runner, RunnerTurn } from './runner.ts'

const queueEnd = rangeUnder(receiptPrefixes.queue).to
/** A sweep waits this long for further receipts to expire, so that it needs few records of the log. */
const sweepDelayMs = 10_000
/** A step deletes more receipts than the commands of one turn can store. */
const receiptsPerStep = 512

/** Deletes expired receipts, the earliest first. It does nothing between two sweeps. */
export class ReceiptSweeper implements Runner {
  readonly #rows: WritableRows
  /** The queue has no entry before this key. A scan from here passes none of the deleted entries. */
  #from = receiptPrefixes.queue
  #sweepsAt = 0

  constructor(rows: WritableRows) {
    this.#rows = rows
  }

  onChanged({ key, value }: RowChange): void {
    if (value !== null && key.startsWith(receiptPrefixes.queue) && key < this.#from) this.#waitFor(key)
  }

  waitMs({ date }: ExecutionTerms): number {
    return this.#sweepsAt - date
  }

  /** A sweep takes one step even if other runners have filled the turn, so it keeps up with any rate of commands. */
  run(turn: RunnerTurn): void {
    do {
      const next = turn.step(() => this.#sweep(turn.date))
      if (expiryOf(next) > turn.date) return this.#waitFor(next)
      this.#from = next
    } while (!turn.isOver())
  }

  /** Returns the first entry that is left, or else the end of the queue. */
  #sweep(date: number): string {
    const entries = firstRows(this.#rows.scan({ from: this.#from, to: queueEnd }), receiptsPerStep + 1)
    for (const [at, { key }] of entries.entries()) {
      if (at === receiptsPerStep || expiryOf(key) > date) return key
      this.#rows.put(key, null)
      this.#rows.put(receiptPrefixes.result + key.slice(receiptPrefixes.queue.length + numberPartBytes), null)
    }
    return queueEnd
  }

  #waitFor(entry: string): void {
    this.#from = entry
    this.#sweepsAt = expiryOf(entry) + sweepDelayMs
  }
}

function expiryOf(entry: string): number {
  return entry === queueEnd ? Number.POSITIVE_INFINITY : numberPartAt(entry, receiptPrefixes.queue.length)
}
