// Lots, an index by price, and mails to bidders who are outbid. One transaction changes all three.
import { error } from '@sveltejs/kit'
import { tupleKey } from 'stretto'
import { createQueue } from 'stretto/queue'
import { z } from 'zod'
import { db } from './store'

const Lot = z.object({ title: z.string(), price: z.int().default(0), bidder: z.email().optional() })
export const lots = db.sub('lots/', Lot)
const byPrice = db.sub('lots-by-price/', 'utf8')
export const mails = createQueue(db, 'mail', z.object({ to: z.email(), text: z.string() }))

const indexKey = (price: number, id: string): string => tupleKey({ descending: price }, id)

export function offer(title: string): Promise<void> {
  const id = crypto.randomUUID()
  return lots.transact(tx => {
    tx.put(id, { title })
    tx.in(byPrice).put(indexKey(0, id), id)
  })
}

export function bid(id: string, bidder: string, price: number): Promise<void> {
  return lots.transact(async tx => {
    const lot = (await tx.get(id))?.value ?? error(404, 'There is no such lot.')
    if (price <= lot.price) error(409, `Bid more than ${lot.price}.`)
    tx.put(id, { ...lot, price, bidder })
    tx.in(byPrice).delete(indexKey(lot.price, id))
    tx.in(byPrice).put(indexKey(price, id), id)
    if (lot.bidder === undefined || lot.bidder === bidder) return
    tx.in(mails).add({ to: lot.bidder, text: `${lot.title} is now at ${price}.` }, { delay: '1s' })
  })
}

export async function dearest(after: string | null) {
  const { entries, cursor, revision } = await byPrice.page({ limit: 10, cursor: after })
  const ids = entries.map(({ value }) => value)
  const found = await lots.getMany(ids, { atRevision: revision })
  return {
    lots: found.map(lot => ({ id: lot!.key, title: lot!.value.title, price: lot!.value.price })),
    cursor,
    revision
  }
}
