// A webhook service. An event is stored with the order that causes it, and is sent under the limits of its customer.
// The first half is the service. The second half runs it against an unreliable receiver, and checks what arrives.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { connect } from 'stretto'
import { type AddOptions, createQueue, type JobTransaction } from 'stretto/queue'

interface Customer {
  readonly url: string
  /** With 1, the events arrive in order, and each waits for the retries of the one before it. */
  readonly concurrency: number
  readonly perSecond: number
}

interface OrderEvent {
  readonly body: string
  readonly state: 'pending' | 'delivered' | 'failed'
  /** Of the last change of `state`, in Unix milliseconds. */
  readonly time: number
}

const endpoints = (process.env['STRETTO_ENDPOINTS'] ?? '127.0.0.1:7001').split(',')
await using client = connect(endpoints)
const db = client.namespace('webhooks/')
const customers = db.sub<Customer>('customers/', 'json')
const orders = db.sub<{ item: string }>('orders/', 'json')
// An order, its event and the job that delivers it share the id `<customer>/<order>`.
const events = db.sub<OrderEvent>('events/', 'json')
const deliveries = createQueue<{ url: string; body: string }>(db, 'deliveries')
const replays = createQueue<{ customer: string }>(db, 'replays')
const cleanUps = createQueue<{ keepMs: number }>(db, 'clean-ups')

async function publish(tx: JobTransaction, id: string, customer: string, body: string, options?: AddOptions) {
  const entry = await tx.in(customers).get(customer)
  if (entry === null) throw new Error(`there is no customer ${customer}`)
  const { url, concurrency, perSecond } = entry.value
  const group = { name: customer, concurrency, rate: { max: perSecond, per: 1000 } }
  tx.in(events).put(id, { body, state: 'pending', time: Date.now() })
  // The id is free again after the delivery, so that a replay can use it.
  tx.in(deliveries).add({ url, body }, { ...options, id, group, remember: 0, keepResult: '1m' })
}

async function settle(tx: JobTransaction, id: string, state: OrderEvent['state']): Promise<void> {
  const event = await tx.in(events).get(id)
  if (event !== null) tx.in(events).put(id, { ...event.value, state, time: Date.now() })
}

/** A repeated call changes nothing. `options` can give the event a `priority` or a `delay`. */
function placeOrder(customer: string, order: string, item: string, options?: AddOptions): Promise<void> {
  const id = `${customer}/${order}`
  return db.transact(async tx => {
    if ((await tx.in(orders).get(id)) !== null) return
    tx.in(orders).put(id, { item })
    await publish(tx, id, customer, JSON.stringify({ order, item }), options)
  })
}

/** False if the event has been delivered, or is being sent. */
function withdraw(id: string): Promise<boolean> {
  return db.transact(async tx => {
    const isRemoved = await tx.in(deliveries).remove(id)
    if (isRemoved) tx.in(events).delete(id)
    return isRemoved
  })
}

/** Calls `change` for the events that are not pending, in the order of their ids and in a transaction for each. */
async function forEachSettled(
  prefix: string,
  signal: AbortSignal,
  change: (tx: JobTransaction, id: string, event: OrderEvent) => Promise<void>
): Promise<void> {
  for await (const { key } of events.range({ prefix, keysOnly: true, signal })) {
    await db.transact(async tx => {
      const event = await tx.in(events).get(key)
      if (event !== null && event.value.state !== 'pending') await change(tx, key, event.value)
    })
  }
}

class Refusal extends Error {
  readonly isPermanent: boolean
  /** 0 or NaN unless the receiver has named a number of seconds. */
  readonly retryAfterMs: number

  constructor({ status, headers }: Response) {
    super(`the receiver has answered ${status}`)
    this.isPermanent = status < 500 && status !== 408 && status !== 429
    this.retryAfterMs = Number(headers.get('retry-after')) * 1000
  }
}

/** Unlike `job.postpone`, a backoff uses up an attempt, so no receiver can put a delivery off forever. */
function backoff(failures: number, error: unknown): number | null {
  if (error instanceof Refusal && error.isPermanent) return null
  if (error instanceof Refusal && error.retryAfterMs > 0) return Math.min(error.retryAfterMs, 3_600_000)
  return 25 * 2 ** failures
}

/** Each instance of the service calls this. It returns the function that stops the workers. */
function startWorkers(onError: (error: unknown) => void): () => Promise<unknown> {
  const sender = deliveries.work(
    async job => {
      const { url, body } = job.data
      // An event can arrive twice, so the receiver gets its id.
      const headers = { 'content-type': 'application/json', 'webhook-id': job.id }
      const response = await fetch(url, { method: 'POST', headers, body, redirect: 'manual', signal: job.signal })
      await response.body?.cancel()
      if (!response.ok) throw new Refusal(response)
      await job.complete(tx => settle(tx, job.id, 'delivered'))
    },
    { concurrency: 16, attempts: 3, timeout: '30s', backoff, onError, onDead: (tx, { id }) => settle(tx, id, 'failed') }
  )
  const replayer = replays.work(({ data: { customer }, signal }) =>
    forEachSettled(`${customer}/`, signal, async (tx, id, { body }) => {
      await tx.in(deliveries).remove(id) // A dead job keeps its id.
      await publish(tx, id, customer, body)
    })
  )
  const cleaner = cleanUps.work(({ data: { keepMs }, signal }) =>
    forEachSettled('', signal, async (tx, id, { time }) => {
      if (time + keepMs > Date.now()) return
      await tx.in(deliveries).remove(id)
      tx.in(events).delete(id)
    })
  )
  return () => Promise.all([sender, replayer, cleaner].map(worker => worker.stop()))
}

// The receiver gives these answers to the first attempts at an event, and accepts all others.
const refusals: Record<string, number[]> = { 'ada/1': [500], 'ada/2': [429], 'eve/1': [410], 'eve/2': [503, 503, 503] }
const requests: { id: string; status: number; time: number }[] = []
await using receiver = createServer((request, response) => {
  const id = String(request.headers['webhook-id'])
  const status = refusals[id]?.shift() ?? 200
  requests.push({ id, status, time: Date.now() })
  response.writeHead(status, status === 429 ? { 'retry-after': '1' } : {}).end()
})
await once(receiver.listen(0, '127.0.0.1'), 'listening')
const url = `http://127.0.0.1:${(receiver.address() as AddressInfo).port}`

const requestsOf = (prefix: string) => requests.filter(({ id }) => id.startsWith(prefix))

/** Waits until the events of a customer are delivered or dead, and prints what became of them. */
async function report(customer: string): Promise<void> {
  const prefix = `${customer}/`
  for await (const { key } of events.range({ prefix })) await deliveries.result(key, { wait: '1m' })
  const states = (await events.range({ prefix }).toArray()).map(({ value }) => value.state)
  console.log(`${customer}: ${states.join(', ')} after ${requestsOf(prefix).length} requests`)
}

await customers.put('ada', { url, concurrency: 1, perSecond: 100 })
await customers.put('bob', { url, concurrency: 2, perSecond: 2 })
await customers.put('eve', { url, concurrency: 1, perSecond: 100 })
for (const order of ['1', '2', '2', '3']) await placeOrder('ada', order, 'tea')
for (const order of ['1', '2', '3']) await placeOrder('bob', order, 'soup')
await placeOrder('eve', '1', 'cake')
await placeOrder('eve', '2', 'bread', { priority: 1 })
await placeOrder('eve', '3', 'milk', { delay: '1h' })
assert.ok(await withdraw('eve/3'))

const start = Date.now()
const stopWorkers = startWorkers(error => error instanceof Refusal || console.error(error))
for (const customer of ['ada', 'bob', 'eve']) await report(customer)

const answersTo = (prefix: string) => requestsOf(prefix).map(({ id, status }) => `${id} ${status}`)
assert.deepEqual(answersTo('ada/'), ['ada/1 500', 'ada/1 200', 'ada/2 429', 'ada/2 200', 'ada/3 200'])
assert.deepEqual(answersTo('eve/'), ['eve/2 503', 'eve/2 503', 'eve/2 503', 'eve/1 410'])
const [refused, accepted] = requestsOf('ada/2')
assert.ok(accepted!.time - refused!.time >= 1000, 'the retry waits as long as the receiver has asked')
assert.ok(requestsOf('bob/')[2]!.time - start >= 1000, 'the third event waits for the rate limit')

const replay = await replays.add({ customer: 'eve' }, { keepResult: '1m' })
await replays.result(replay.id, { wait: '1m' })
await report('eve')

// Each instance can add this job at its start. A real service would keep its events for some days.
await using deletions = events.watch()
await deletions.ready()
await cleanUps.schedule('hourly', { keepMs: 0 }, { every: '1h' })
while ((await events.count()) > 0) await deletions.next()
await stopWorkers()
console.log('after the clean-up:', await events.count(), 'events,', await deliveries.counts())

await cleanUps.remove('hourly')
await db.deleteRange({ prefix: '' })
