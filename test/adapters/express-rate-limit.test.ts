// The store with express-rate-limit: servers that count the requests of a client together.
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import express, { type Express } from 'express'
import { type Options, rateLimit } from 'express-rate-limit'
import { type Test, t } from 'tap'
import { RateLimitStore } from '../../lib/adapters/express-rate-limit/express-rate-limit.ts'
import type { Client } from '../../lib/client/client.ts'
import { serveApplications, startBuiltClients, stoppedClock } from '../helpers/client/adapter-scenarios.ts'
import { startClients } from '../helpers/client/single-node-store.ts'

async function serve(t: Test, options: Partial<Options>): Promise<(path?: string) => Promise<Response>> {
  const app: Express = express()
  app.use(rateLimit({ standardHeaders: 'draft-6', ...options }))
  app.get('/', (_request, response) => void response.end())
  const server = app.listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.teardown(() => server.close())
  return (path = '/') => fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}${path}`)
}

t.test('two servers share a limit', async t => {
  const clients = await startClients(t, 2)
  const [one, other] = await Promise.all(
    clients.map(db => serve(t, { limit: 3, store: new RateLimitStore(db, { prefix: 'api/' }) }))
  )
  const replies = await Promise.all([one!(), other!(), one!(), other!(), one!()])
  const refused = replies.filter(({ status }) => status === 429)
  t.equal(refused.length, 2)
  const wait = Number(refused[0]!.headers.get('retry-after'))
  t.ok(wait > 0 && wait <= 60, `retry after ${wait} s`)
})

t.test('a window starts with the first request after the previous window', async t => {
  const [db] = await startClients(t, 1)
  const store = new RateLimitStore(db!)
  let now = Date.now()
  t.intercept(Date, 'now', { value: () => now })
  for (let times = 0; times < 3; times++) {
    t.match(await store.increment('ada'), { totalHits: 1 })
    const { totalHits, resetTime } = await store.increment('ada')
    t.equal(totalHits, 2)
    now = resetTime.getTime() + 1
  }
  t.equal(await store.get('ada'), undefined)
})

t.test('a counter always expires, also if its window has lost it', async t => {
  const [db] = await startClients(t, 1)
  const store = new RateLimitStore(db!)
  await store.increment('ada')
  await db!.delete('rate-limit/hits/ada')
  await store.decrement('ada')
  t.match(await store.increment('ada'), { totalHits: 1 })
  t.not((await db!.get('rate-limit/hits/ada'))?.leaseId, 0)
})

t.test('skipped requests do not count, and a key can be reset', async t => {
  const [db] = await startClients(t, 1)
  const store = new RateLimitStore(db!)
  const ask = await serve(t, { limit: 2, skipFailedRequests: true, keyGenerator: () => 'ada', store })
  for (let times = 0; times < 4; times++) t.equal((await ask('/absent')).status, 404)
  t.equal((await ask()).status, 200)
  t.match(await store.get('ada'), { totalHits: 1, resetTime: Date })
  await store.resetKey('ada')
  t.equal(await store.get('ada'), undefined)
  await store.decrement('ada')
  t.equal(await store.get('ada'), undefined, 'a request of an earlier window gives no credit')
  await Promise.all(Array.from({ length: 500 }, () => store.increment('hot')))
  t.match(await store.get('hot'), { totalHits: 500 })
  await store.resetAll()
  t.equal(await store.get('hot'), undefined)
})

async function revisionOf(db: Client): Promise<number> {
  return (await db.read('any')).revision
}

t.test('a flood of refused requests costs few writes, and a reset in another process ends it at once', async t => {
  const [db, other] = await startClients(t, 2)
  for (const [name, options, highestLimit, writes] of [
    ['a number', { limit: 5 }, undefined, 16],
    ['a function', { limit: () => 5 }, 5, 16],
    ['refusals that are taken back', { limit: 5, skipFailedRequests: true }, undefined, 7]
  ] as const) {
    const store = new RateLimitStore(db!, { prefix: `${name}/`, ...(highestLimit && { highestLimit }) })
    store.init({ windowMs: 600_000, ...options })
    const before = await revisionOf(db!)
    const counts: number[] = []
    for (let left = 100; left > 0; left--) {
      counts.push((await store.increment('ada')).totalHits)
      if ('skipFailedRequests' in options && counts.length > 5) await store.decrement('ada')
    }
    t.equal((await revisionOf(db!)) - before, writes, name)
    t.equal(counts.filter(count => count <= 5).length, 5)
    t.equal(counts.at(-1), 'skipFailedRequests' in options ? 6 : 100)
    await new RateLimitStore(other!, { prefix: `${name}/` }).resetKey('ada')
    t.match(await store.increment('ada'), { totalHits: 1 })
  }
})

t.test('with a limit of 0, as express-slow-down sets it, all processes know every request', async t => {
  const stores = (await startClients(t, 2)).map(db => new RateLimitStore(db))
  for (const store of stores) store.init({ windowMs: 600_000, limit: 0 })
  for (let count = 1; count <= 30; count++) t.match(await stores[count % 2]!.increment('ada'), { totalHits: count })
})

t.test('a changed window applies to clients whose window is open', async t => {
  const [db] = await startBuiltClients(t, 1)
  const clock = stoppedClock(t)
  const start = clock.now
  const [minute, hour, forever] = [60_000, 3_600_000, Infinity].map(windowMs => {
    const store = new RateLimitStore(db!)
    store.init({ windowMs, limit: 5 })
    return store
  })
  for (const client of ['soon', 'late']) await hour!.increment(client)
  await minute!.increment('longer')
  clock.now += 30_000
  t.same(await minute!.increment('soon'), { totalHits: 2, resetTime: new Date(start + 60_000) })
  t.same(await hour!.increment('longer'), { totalHits: 2, resetTime: new Date(start + 3_600_000) })
  t.match(await db!.leases.ttl((await db!.get('rate-limit/hits/longer'))!.leaseId), { ttl: 3_600_000 })
  clock.now += 30_000
  t.equal(await minute!.get('late'), undefined)
  const counts = await Promise.all([1, 2, 3].map(() => minute!.increment('late')))
  t.same(
    new Set(counts.map(({ totalHits }) => totalHits)),
    new Set([1, 2, 3]),
    'concurrent requests begin one new window'
  )
  t.match(await hour!.increment('longer'), { totalHits: 3 })
  for (const totalHits of [1, 2]) t.match(await forever!.increment('ada'), { totalHits })
})

t.test('a response that finishes in the next window takes nothing off that window', async t => {
  const [db] = await startBuiltClients(t, 1)
  const ask = await serveApplications(t)
  const clock = stoppedClock(t)
  const store = new RateLimitStore(db!)
  store.init({ windowMs: 600_000, limit: 3, skipSuccessfulRequests: true })
  const decrements: Promise<void>[] = []
  // Like express-rate-limit 7, which takes a successful request back without looking at its window.
  const request = (status: number, meanwhile: () => Promise<unknown> = async () => {}) =>
    ask(async (request, response) => {
      Object.assign(request, { rateLimit: await store.increment('ada') })
      if (status === 200) response.on('finish', () => decrements.push(store.decrement('ada')))
      await meanwhile()
      response.writeHead(status).end()
    })
  await request(401)
  await request(200, () => {
    clock.now += 600_000
    return request(401)
  })
  await request(200)
  await Promise.all(decrements)
  t.equal(decrements.length, 2)
  t.match(await store.get('ada'), { totalHits: 1 })
})

t.test('resetAll leaves a limiter alone whose prefix begins with its own', async t => {
  const [db] = await startClients(t, 1)
  const inner = new RateLimitStore(db!, { prefix: 'rate-limit/login/' })
  await inner.increment('ada')
  await new RateLimitStore(db!).resetAll()
  t.match(await inner.get('ada'), { totalHits: 1 })
})

t.test('a visitor whose name looks like the key of a lock is counted, too', async t => {
  const [db] = await startClients(t, 1)
  const store = new RateLimitStore(db!)
  for (const totalHits of [1, 2]) t.match(await store.increment('ada\0lock\0door\0'), { totalHits })
})
