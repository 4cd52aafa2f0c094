// The application of the workload `contention`: counters that transactions raise, and rows that they insert. Each turn
// has counters and rows of its own, so that no turn inherits the work of another.

export const counterCount = 1_000

export interface Transaction {
  /** Reads the counters with these numbers, in the order given. */
  read(counters: readonly number[]): Promise<number[]>
  write(counters: readonly number[], values: readonly number[]): Promise<unknown>
  /** Counts the rows through an index. No other transaction that counts can insert one before this one commits. */
  countRows(): Promise<number>
  insertRow(ticket: number): Promise<unknown>
}

/** What a store holds after a turn. */
export interface Totals {
  /** The value of each counter, in the order of their numbers. */
  readonly counters: readonly number[]
  /** The ticket of each row. Transactions derive it from what they have read, so that no two may have the same. */
  readonly tickets: readonly number[]
}

/** One instance of the application, written as a user of its store would write it. */
export interface Application {
  /** Whether the member of the store in the zone of this instance is the leader or primary. */
  isBesideLeader(): boolean
  /** Creates the counters of a turn, with the value 0. */
  prepare(turn: number): Promise<unknown>
  /** Runs the function as one transaction. The store may run it several times. */
  transact(turn: number, run: (tx: Transaction) => Promise<void>): Promise<unknown>
  readTotals(turn: number): Promise<Totals>
}

/** The numbers from 0 to `length - 1`. */
export function numbersBelow(length: number): number[] {
  return Array.from({ length }, (_, number) => number)
}
