// The application of `recipes.test.ts`, which uses each kind of stored data with whichever release is installed.
import { createQueue } from 'stretto/queue'

export function createShop({ db }) {
  const orders = db.sub('orders/', 'json')
  const receipts = db.sub('receipts/', 'bytes')
  const mails = createQueue(db, 'mails')
  const send = job =>
    job.complete(tx => {
      tx.in(receipts).put(job.data, Buffer.from(job.data), { ttl: '1h' })
      tx.in(db).increment('sent')
    })
  // The worker gets errors while its instance has handed the backup over. The totals show whether a job is lost.
  mails.work(send, { ttl: '3s', onError: () => {} })

  async function order(id) {
    await db.quotas.set('orders/', { maxKeys: 1_000_000 })
    await mails.schedule('daily', 'report', { every: '1d', delay: '1d' })
    await db.withLock(id, lock =>
      db.transact(
        async tx => {
          if ((await tx.in(orders).get(id)) !== null) return
          tx.in(orders).put(id, { id })
          tx.increment('ordered')
          tx.in(mails).add(id, { group: id.at(-1) })
        },
        { fencing: lock }
      )
    )
    return id
  }

  async function totals() {
    const counters = (await db.getMany(['ordered', 'sent'])).map(entry => Number(entry?.value))
    return [await orders.count(), await receipts.count(), ...counters].join(' ')
  }

  return path => (path === '/totals' ? totals() : order(path.slice(1)))
}
