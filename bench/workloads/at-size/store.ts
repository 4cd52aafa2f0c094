// What the workload `at-size` asks of each store.
import type { Order } from './orders.ts'
import type { Queries } from './queries.ts'

export interface OrderStore {
  readonly description: string
  readonly serverPids: readonly number[]
  /** A query that the store cannot answer in one request is absent. */
  readonly queries: Partial<Queries>
  /** Stores the orders, with three indexes in place. */
  load(orders: readonly Order[]): Promise<void>
  /** Adds the further indexes that the queries need. */
  prepareQueries(): Promise<void>
  /** Builds an index of status and total. Each number makes another one. */
  build(number: number): Promise<void>
  /** Writes 160 bytes that belong to no order. */
  write(number: number): Promise<void>
}
