// Ticket sales: a hold lasts two minutes, and then passes to the next buyer on the waiting list.
// It also runs without the web server:
//
//   NODE_OPTIONS='--import tsx' npx stretto cluster --machine examples/tickets/machine.ts
import { checked, defineMachine, effect, refusal, table, timer } from 'stretto/machine'
import * as v from 'valibot'

export interface Mail {
  to: string
  text: string
}

const holdFor = process.env['HOLD'] ?? '2m'
const Order = v.strictObject({ id: v.pipe(v.string(), v.regex(/^[A-E][1-8]$/)), buyer: v.pipe(v.string(), v.email()) })

export const tickets = defineMachine({
  history: '30d',
  state: {
    seats: table<{ buyer: string; sold: boolean; waiting: string[] }>(),
    expiry: timer(),
    mail: effect<Mail>()
  },
  refusals: { SOLD: refusal('the seat is sold'), FULL: refusal('too many wait'), NOT_YOURS: refusal('hold it first') },
  commands: {
    hold: checked(Order, ({ state: { seats, expiry }, refuse }, { id, buyer }) => {
      const seat = seats.get(id) ?? { buyer, sold: false, waiting: [] }
      if (seat.sold) throw refuse('SOLD')
      if (seat.buyer !== buyer && !seat.waiting.includes(buyer) && seat.waiting.push(buyer) > 3) throw refuse('FULL')
      if (!expiry.get(id)) expiry.after(id, holdFor)
      seats.set(id, seat)
      return { ahead: seat.waiting.indexOf(buyer) + 1 }
    }),
    buy: checked(Order, ({ state: { seats, expiry, mail }, refuse }, { id, buyer }) => {
      const seat = seats.get(id)
      if (seat?.buyer !== buyer || seat.sold) throw refuse('NOT_YOURS')
      seats.set(id, { buyer, sold: true, waiting: [] })
      expiry.cancel(id)
      return { confirmation: mail({ to: buyer, text: `You have bought seat ${id}.` }) }
    })
  },
  timers: {
    expiry({ state: { seats, expiry, mail } }, id) {
      const [buyer, ...waiting] = seats.get(id)?.waiting ?? []
      if (buyer === undefined) return seats.delete(id)
      seats.set(id, { buyer, sold: false, waiting })
      expiry.after(id, holdFor)
      mail({ to: buyer, text: `Seat ${id} is now held for you.` })
    }
  },
  queries: {
    plan: ({ state }) => state.seats.list().map(({ key, value }) => ({ id: key, sold: value.sold }))
  }
})

export default tickets

export const effects = {
  // A mail service would get the id as its idempotency key, because a new leader may repeat an attempt.
  mail: ({ to, text }: Mail, { id }: { id: string }) => console.log(`mail ${id} to ${to}: ${text}`)
}
