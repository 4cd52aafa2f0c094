// The transactions of the workload `contention`. Each reads, computes and writes, as the function of `transact` does.
import { setTimeout as sleep } from 'node:timers/promises'
import { counterCount, numbersBelow, type Transaction } from './application.ts'

/** The calls that a run can select, with the numbers of callers that it measures by default. */
export const usualCallers = {
  record: [1, 64, 256],
  order: [256],
  count: [1, 256],
  long: [64],
  separate: [64]
} as const satisfies Record<string, readonly number[]>

export type CaseName = keyof typeof usualCallers
export const caseNames = Object.keys(usualCallers) as CaseName[]

/** The case `long` has one caller of that name, and its other callers make the call `short`. */
export type CallName = CaseName | 'short'

export interface Call {
  /** The counters that its commit raises by one. */
  readonly raises: readonly number[]
  readonly insertsRow: boolean
  run(tx: Transaction): Promise<void>
}

const districtCount = 10
const itemsPerOrder = 5
const longCounters = numbersBelow(200)
const longWorkMs = 300
/** Without a pause, the long transactions of a store with locks would leave no time for the short ones. */
export const longPauseMs = 500

/** Each function draws the next call of the caller with the given number. */
export const drawCall: Readonly<Record<CallName, (caller: number) => Call>> = {
  record: () => takeTicket(0),
  separate: caller => takeTicket(caller),
  order() {
    const district = randomBelow(districtCount)
    // The square makes the first items far more popular than the last ones.
    const drawItem = () => districtCount + Math.floor((counterCount - districtCount) * Math.random() ** 2)
    const items = new Set<number>()
    while (items.size < itemsPerOrder) items.add(drawItem())
    return takeTicket(district, [...items])
  },
  count: () => ({
    raises: [],
    insertsRow: true,
    async run(tx) {
      await tx.insertRow(await tx.countRows())
    }
  }),
  long: () => raiseOnly(longCounters, longWorkMs),
  short: () => raiseOnly([randomBelow(longCounters.length)])
}

/** Raises a counter and then the items, and inserts a row whose ticket names that counter and its former value. */
function takeTicket(counter: number, items: readonly number[] = []): Call {
  return {
    raises: [counter, ...items],
    insertsRow: true,
    async run(tx) {
      const [before] = await raise(tx, [counter])
      if (items.length > 0) await raise(tx, items)
      await tx.insertRow(before! * counterCount + counter)
    }
  }
}

function raiseOnly(counters: readonly number[], workMs = 0): Call {
  return {
    raises: counters,
    insertsRow: false,
    async run(tx) {
      await raise(tx, counters, workMs)
    }
  }
}

/** Returns the values that it has read. */
async function raise(tx: Transaction, counters: readonly number[], workMs = 0): Promise<number[]> {
  const values = await tx.read(counters)
  if (workMs > 0) await sleep(workMs)
  await tx.write(
    counters,
    values.map(value => value + 1)
  )
  return values
}

function randomBelow(limit: number): number {
  return Math.floor(Math.random() * limit)
}
