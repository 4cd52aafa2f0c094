// A job queue: each job is added in one transaction with its data, and its result is written exactly once, even if a
// worker fails, dies or pauses.
import { connect } from 'stretto'
import { createQueue } from 'stretto/queue'

const endpoints = (process.env['STRETTO_ENDPOINTS'] ?? '127.0.0.1:7001').split(',')
await using db = connect(endpoints)
const orders = db.sub<number[]>('orders/', 'json')
const totals = db.sub<number>('totals/', 'json')
const billing = createQueue<{ order: string }>(db, 'billing')

await using results = totals.watch()
for (const order of ['1', '2', '3']) {
  await orders.transact(tx => {
    tx.put(order, [Number(order), Number(order) * 10])
    tx.in(billing).add({ order })
  })
}

const worker = billing.work(
  async job => {
    const { order } = job.data
    if (order === '2' && job.attempt === 1) throw new Error('the printer is out of paper')
    await job.complete(async tx => {
      const prices = (await tx.in(orders).get(order))?.value ?? []
      tx.in(totals).put(
        order,
        prices.reduce((sum, price) => sum + price, 0)
      )
      tx.in(orders).delete(order)
    })
  },
  { concurrency: 4, backoff: '100ms', onError: error => console.log(String(error)) }
)

for (let count = 0; count < 3; count++) await results.next()
await worker.stop()
console.log('totals:', (await totals.range().toArray()).map(({ value }) => value).join(' '))
await totals.deleteRange({ prefix: '' })
