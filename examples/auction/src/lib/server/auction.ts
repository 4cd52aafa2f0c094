// Lots with an index by price. One transaction stores a bid and the mail to the bidder who is outbid.
import { error } from '@sveltejs/kit'
import { createCollection } from 'stretto/collection'
import { createQueue } from 'stretto/queue'
import { z } from 'zod'
import { db } from './store'

const Lot = z.object({ title: z.string(), price: z.int().default(0), bidder: z.email().optional() })
export const lots = createCollection(db, 'lots/', Lot, {
  indexes: { price: [{ field: 'price', descending: true, default: 0 }] }
})
export const mails = createQueue(db, 'mail', z.object({ to: z.email(), text: z.string() }))

export async function offer(title: string): Promise<void> {
  await lots.put(crypto.randomUUID(), { title })
}

export function bid(id: string, bidder: string, price: number): Promise<void> {
  return lots.transact(async tx => {
    const lot = (await tx.get(id))?.value ?? error(404, 'There is no such lot.')
    if (price <= lot.price) error(409, `Bid more than ${lot.price}.`)
    tx.put(id, { ...lot, price, bidder })
    if (lot.bidder === undefined || lot.bidder === bidder) return
    tx.in(mails).add({ to: lot.bidder, text: `${lot.title} is now at ${price}.` }, { delay: '1s' })
  })
}

export async function dearest(after: string | null) {
  const { entries, cursor } = await lots.by.price.page({ limit: 10, cursor: after })
  return { lots: entries.map(({ key, value }) => ({ id: key, title: value.title, price: value.price })), cursor }
}
