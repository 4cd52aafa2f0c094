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
  /** Reads the newest orders of `followedCustomers`, with their total. */
  feed(): Promise<OrderPage>
  /** Reads the paid orders after the newest `pageOffset`. */
  offset(): Promise<OrderPage>
  /** Reads the newest orders that have both `searchedTags`, with their total. */
  search(): Promise<OrderPage>
  /** Adds the totals of the paid orders, from an index that has that field. */
  sum(): Promise<number>
}

export type QueryName = keyof Queries

export const pageLength = 20
export const pageOffset = 10_000
export const followedCustomers = Array.from({ length: 300 }, (_, at) => `c${7 * at}`)
/** Each of them is on a tenth of the orders. */
export const searchedTags = ['a0', 'b0']
/** 9,000 paid orders are older, if there are that many. A transaction that writes may count 10,000. */
export const countedBefore = 1_700_000_000_000 + 27_000_000

/** The answer to each query. */
export function answersOf(orders: readonly Order[]): { [Name in QueryName]: Awaited<ReturnType<Queries[Name]>> } {
  const paid = orders.filter(({ status }) => status === 'paid')
  const idsOf = (matches: readonly Order[], offset = 0): string[] =>
    matches
      .toReversed()
      .slice(offset, offset + pageLength)
      .map(({ id }) => id)
  const withTotal = (matches: readonly Order[]): OrderPage => ({ ids: idsOf(matches), total: matches.length })
  return {
    count: paid.length,
    'count-past': paid.length,
    'count-all': orders.length,
    'count-and-write': paid.filter(({ created }) => created < countedBefore).length,
    page: { ids: idsOf(paid) },
    feed: withTotal(orders.filter(({ customer }) => followedCustomers.includes(customer))),
    offset: { ids: idsOf(paid, pageOffset) },
    search: withTotal(orders.filter(({ tags }) => searchedTags.every(tag => tags.includes(tag)))),
    sum: paid.reduce((sum, { total }) => sum + total, 0)
  }
}

export const queryNames = Object.keys(answersOf([])) as QueryName[]
