// An application for the replay of `undo --writes`: bookings in a collection with unique seats, a counter of ids, a
// total that is kept by hand, and reminders that a worker sends.
import { StrettoError } from '../../lib/base/errors/errors.ts'
import type { Random } from '../../lib/base/random.ts'
import type { Client } from '../../lib/client/client.ts'
import { createQueue } from '../../lib/queue/queue.ts'

export const [counterKey, totalKey] = ['numbers/last-id', 'numbers/guests']

export class BookingService {
  readonly reminders
  /** The data of the jobs that have started. No two jobs have the same. */
  readonly started: number[] = []
  readonly #db: Client
  readonly #random: Random
  readonly #running: (() => void)[] = []
  #jobs = 0

  constructor(db: Client, random: Random) {
    this.#db = db
    this.#random = random
    this.reminders = createQueue<number>(db.namespace('shop/'), 'reminders')
    const send = ({ data }: { data: number }): Promise<void> => {
      this.started.push(data)
      return new Promise(resolve => this.#running.push(resolve))
    }
    // A job that is removed by force reports the loss of its claim.
    this.reminders.work(send, { concurrency: 2, onError: () => {} })
  }

  completeJobs(): void {
    for (const complete of this.#running.splice(0)) complete()
  }

  /** Creates, changes or cancels a booking in one transaction, or changes only its reminder. */
  async write(): Promise<void> {
    const random = this.#random
    const kind = (['create', 'create', 'change', 'change', 'cancel', 'remind', 'mute'] as const)[random.below(7)]!
    const booking = { seat: random.below(12), guests: 1 + random.below(2) }
    const [age, force, replace, data] = [random.below(4), random.chance(0.3), random.chance(0.6), ++this.#jobs]
    const options = {
      ...[{}, { delay: 40 }, { delay: 3_600_000 }][random.below(3)],
      ...[{}, { group: 'venue é' }, { priority: 2 }][random.below(3)],
      ...(random.chance(0.7) && { remember: 0 })
    }
    const written = this.#db.transact(async tx => {
      const last = Number((await tx.get(counterKey))?.value ?? 0)
      const id = String(kind === 'create' ? last + 1 : last - age)
      const old = await tx.get(`bookings/${id}`)
      if (old === null && kind !== 'create') return
      const hasReminder = kind !== 'cancel' && kind !== 'mute'
      if (!hasReminder || !replace) await tx.in(this.reminders).remove(id, { force })
      if (hasReminder) tx.in(this.reminders).add(data, { id, replace, ...options })
      if (kind === 'remind' || kind === 'mute') return
      if (kind === 'create') tx.put(counterKey, id)
      if (kind === 'cancel') tx.delete(`bookings/${id}`)
      else tx.put(`bookings/${id}`, JSON.stringify(booking))
      const guests = (kind === 'cancel' ? 0 : booking.guests) - bookingIn(old?.value).guests
      if (guests !== 0) tx.increment(totalKey, guests)
    })
    await written.catch((error: unknown) => {
      if (!(error instanceof StrettoError) || error.reason !== 'not-unique') throw error
    })
  }
}

export function bookingIn(value: string | undefined): { seat?: number; guests: number } {
  return value === undefined ? { guests: 0 } : (JSON.parse(value) as { seat: number; guests: number })
}
