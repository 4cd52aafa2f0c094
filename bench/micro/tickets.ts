// The records that the measurements of collections write, and the form in which they report ratios.
import { medianOf, rounded } from '../runner/spread.ts'

export interface Ticket {
  readonly id: number
  readonly status: string
  readonly priority: number
  readonly email: string
  readonly subject: string
}

/** About 160 bytes of JSON. The addresses are distinct, and their order differs from that of the ids. */
export function ticketOf(id: number): Ticket {
  const email = `${(Math.imul(id, 2_654_435_761) >>> 0).toString(36)}@example.org`
  return { id, status: 'open', priority: id % 5, email, subject: 'x'.repeat(75) }
}

/** Calls `call` for the ids from `first` on, with 256 calls in flight. */
export async function forEachId(first: number, count: number, call: (id: number) => Promise<unknown>): Promise<void> {
  let next = first
  const caller = async (): Promise<void> => {
    while (next < first + count) await call(next++)
  }
  await Promise.all(Array.from({ length: 256 }, caller))
}

export function printSpread(name: string, figures: readonly number[]): void {
  const [median, least, most] = [medianOf(figures), Math.min(...figures), Math.max(...figures)].map(each =>
    rounded(each, 2)
  )
  console.log(`${name}: ${median} (${least} to ${most})`)
}
