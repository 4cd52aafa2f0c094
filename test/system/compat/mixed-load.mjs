// The application of `recipes.test.ts`, which uses each kind of stored data with whichever release is installed.
import { setTimeout as sleep } from 'node:timers/promises'
import { createCollection } from 'stretto/collection'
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

  const labels = createQueue(db, 'labels')
  labels.work(job => sleep(500).then(() => console.log(`printed label ${String(job.data)}.`)), { onError: () => {} })
  const users = process.env.HAS_INDEX
    ? createCollection(db, 'users/', 'json', { unique: { email: ['email'] } })
    : db.sub('users/', 'json')

  /** Adds more jobs than the worker can finish during a deploy. */
  async function addLabels() {
    await Promise.all(Array.from({ length: 500 }, (_, number) => labels.add(number)))
    return 'added'
  }

  function signUp() {
    return users.put(crypto.randomUUID(), { email: 'ada@example.org' }).then(
      () => 'stored',
      error => error.reason ?? error.message
    )
  }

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

  const activeLabels = async () => String((await labels.counts()).active)
  const routes = { '/totals': totals, '/labels': addLabels, '/active-labels': activeLabels, '/sign-up': signUp }
  return path => routes[path]?.() ?? order(path.slice(1))
}
