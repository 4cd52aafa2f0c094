// The list of lots, and the forms that offer a lot and bid on one.
import { error } from '@sveltejs/kit'
import { z } from 'zod'
import { bid, dearest, offer } from '$lib/server/auction'
import type { Actions, PageServerLoad } from './$types'

const Offer = z.object({ title: z.string().trim().min(1).max(100) })
const Bid = z.object({ id: z.uuid(), bidder: z.email(), price: z.coerce.number().int() })

async function formOf<T>(request: Request, schema: z.ZodType<T>): Promise<T> {
  const form = schema.safeParse(Object.fromEntries(await request.formData()))
  return form.success ? form.data : error(400, z.prettifyError(form.error))
}

export const load: PageServerLoad = ({ url }) => dearest(url.searchParams.get('after'))

export const actions: Actions = {
  offer: async ({ request }) => offer((await formOf(request, Offer)).title),
  bid: async ({ request }) => {
    const { id, bidder, price } = await formOf(request, Bid)
    await bid(id, bidder, price)
  }
}
