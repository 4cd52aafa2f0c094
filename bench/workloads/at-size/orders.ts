// The records of the workload `at-size`: orders of about 400 bytes. Their keys are in no order, like UUIDs.

export interface Order {
  readonly id: string
  readonly code: string
  readonly status: string
  readonly customer: string
  readonly created: number
  readonly total: number
  readonly city: string
  readonly tags: readonly string[]
  readonly items: readonly { readonly sku: string; readonly quantity: number; readonly price: number }[]
  readonly note: string
}

const ordersPerCustomer = 30
const batchLength = 256

/** The same arguments give the same orders. A third of them is paid, and a few tags are on many of them. */
export function ordersOf(count: number): Order[] {
  const tagOf = (number: number): number => Math.floor(100 * (number / 2 ** 32) ** 2)
  return Array.from({ length: count }, (_, n) => ({
    id: hex(hash(n, 1)) + hex(hash(n, 2)),
    code: `O-${hash(n, 3).toString(36)}`,
    status: ['open', 'paid', 'sent'][n % 3]!,
    customer: `c${hash(n, 4) % Math.ceil(count / ordersPerCustomer)}`,
    created: 1_700_000_000_000 + 1_000 * n,
    total: 100 + (hash(n, 5) % 50_000),
    city: `City ${hash(n, 6) % 100}`,
    tags: [`a${tagOf(hash(n, 7))}`, `b${tagOf(hash(n, 8))}`],
    items: [9, 10].map(salt => ({
      sku: `sku-${hash(n, salt) % 5_000}`,
      quantity: 1 + (n % 4),
      price: hash(n, salt) % 9_000
    })),
    note: Array.from({ length: 15 }, (_, word) => hex(hash(n, 20 + word))).join(' ')
  }))
}

/** The orders that a store gets together during the load. */
export function* batchesOf(orders: readonly Order[]): Generator<readonly Order[], void> {
  for (let first = 0; first < orders.length; first += batchLength) yield orders.slice(first, first + batchLength)
}

/** For one salt, no two numbers have the same hash, so ids and codes are unique. */
function hash(number: number, salt: number): number {
  let mixed = Math.imul(number ^ Math.imul(salt, 0x9e3779b1), 0x85ebca6b)
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35)
  return (mixed ^ (mixed >>> 16)) >>> 0
}

function hex(number: number): string {
  return number.toString(16).padStart(8, '0')
}
