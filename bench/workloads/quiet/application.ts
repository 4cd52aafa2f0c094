// The application of the workload `quiet`, an auction: its records, and the calls that it makes to each store.

export const callNames = ['get', 'put', 'transact', 'page'] as const
export type CallName = (typeof callNames)[number]

export const lotCount = 2_000
export const pageSize = 20
export const priceMax = 100_000

export interface Lot {
  readonly id: string
  readonly price: number
  readonly bids: number
  readonly text: string
}

export interface Session {
  readonly seen: number
  readonly text: string
}

/** One instance of the application, written as a user of its store would write it. */
export interface Application {
  /** Whether the member of the store in the zone of this instance is the leader or primary. */
  isBesideLeader(): Promise<boolean>
  /** Stores a few new lots in one transaction. */
  insert(lots: readonly Lot[]): Promise<unknown>
  get(id: string): Promise<Lot | undefined>
  put(id: string, session: Session): Promise<unknown>
  /** Replaces a lot atomically with what a function of the application makes of it. */
  transact(id: string, change: (lot: Lot) => Lot): Promise<unknown>
  /** Reads the lots with the highest prices through an index, from one state of the store. */
  page(limit: number): Promise<Lot[]>
}

export function lotId(number: number): string {
  return `lot-${String(number).padStart(5, '0')}`
}

export function newLots(): Lot[] {
  return Array.from({ length: lotCount }, (_, at) => ({
    id: lotId(at),
    price: anyPrice(),
    bids: 0,
    text: 'x'.repeat(200)
  }))
}

export function newSession(): Session {
  return { seen: Date.now(), text: 'x'.repeat(220) }
}

export function afterBid(lot: Lot): Lot {
  return { ...lot, price: anyPrice(), bids: lot.bids + 1 }
}

function anyPrice(): number {
  return 1 + Math.floor(Math.random() * priceMax)
}

export function inBatches<Item>(items: readonly Item[], size: number): Item[][] {
  return Array.from({ length: Math.ceil(items.length / size) }, (_, at) => items.slice(at * size, (at + 1) * size))
}
