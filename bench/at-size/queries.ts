// The queries of the workload `at-size`, with the answers that follow from its orders.
import type { Order } from './orders.ts'

/** The ids of the orders on a page, newest first, and the number of all matches if the query asks for it. */
export interface OrderPage {
  readonly ids: readonly string[]
  readonly total?: number
}

export interface Queries {
  /** Counts the paid orders with an index. */
  count(): Promise<number>
  /** Reads a page of them, writes something else, and then counts them as they were at the time of the page. */
  'count-past'(): Promise<number>
  /** Counts all orders. */
  'count-all'(): Promise<number>
  /** Counts the paid orders before `countedBefore` in a transaction that also writes. */
  'count-and-write'(): Promise<number>
  /** Reads the newest paid orders. */
  page(): Promise<OrderPage>
}

export type QueryName = keyof Queries

export const pageLength = 20
/** 9,000 paid orders are older, if there are that many. A transaction that writes may count 10,000. */
export const countedBefore = 1_700_000_000_000 + 27_000_000

/** The answer to each query. */
export function answersOf(orders: readonly Order[]): { [Name in QueryName]: Awaited<ReturnType<Queries[Name]>> } {
  const paid = orders.filter(({ status }) => status === 'paid')
  const idsOf = (matches: readonly Order[]): string[] =>
    matches
      .toReversed()
      .slice(0, pageLength)
      .map(({ id }) => id)
  return {
    count: paid.length,
    'count-past': paid.length,
    'count-all': orders.length,
    'count-and-write': paid.filter(({ created }) => created < countedBefore).length,
    page: { ids: idsOf(paid) }
  }
}

export const queryNames = Object.keys(answersOf([])) as QueryName[]
