// The session store with express-session: servers that share their sessions.
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { promisify } from 'node:util'
import express, { type Express } from 'express'
import session, { type SessionData } from 'express-session'
import { type Test, t } from 'tap'
import { SessionStore } from '../../lib/adapters/express-session.ts'
import { serveApplications, startBuiltClients, stoppedClock } from '../helpers/client/adapter-scenarios.ts'
import { startClients } from '../helpers/client/single-node-store.ts'
import { until } from '../helpers/time/awaited.ts'

declare module 'express-session' {
  interface SessionData {
    visits: number
  }
}

/** Serves `/visit`, which counts in the session, `/look`, which only reads it, and `/leave`, which ends it. */
async function serve(t: Test, store: SessionStore, cookie: session.CookieOptions = {}) {
  const app: Express = express()
  app.use(session({ store, cookie, secret: 'secret', resave: false, saveUninitialized: false }))
  app.get('/visit', ({ session }, response) => {
    session.visits = (session.visits ?? 0) + 1
    response.send(String(session.visits))
  })
  app.get('/look', ({ session }, response) => void response.send(String(session.visits ?? 0)))
  app.get('/leave', ({ session }, response, next) => {
    session.destroy(error => (error ? next(error) : response.end()))
  })
  app.use(
    ((error, _request, response, _next) => void response.status(500).send(error.code)) as express.ErrorRequestHandler
  )
  const server = app.listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.teardown(() => server.close())
  return async (path: string, sent = ''): Promise<{ readonly text: string; readonly cookie: string }> => {
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}${path}`
    const response = await fetch(url, { headers: { cookie: sent } })
    return { text: await response.text(), cookie: response.headers.get('set-cookie')?.split(';')[0] ?? sent }
  }
}

function dataOf(maxAge: number | null, visits = 1): SessionData {
  const expires = maxAge === null ? null : new Date(Date.now() + maxAge)
  return { cookie: { originalMaxAge: maxAge, expires, path: '/' }, visits }
}

t.test('servers share sessions, and requests that change nothing write nothing', async t => {
  const clients = await startClients(t, 2)
  for (const cookie of [{}, { maxAge: 600_000 }]) {
    const [one, other] = await Promise.all(clients.map(db => serve(t, new SessionStore(db), cookie)))
    t.equal((await one!('/look')).cookie, '', 'a visitor without data gets no session')
    const { cookie: sent, text } = await one!('/visit')
    t.equal(text, '1')
    t.equal((await other!('/visit', sent)).text, '2')
    const { revision } = await clients[0]!.read('any')
    for (const ask of [one!, other!, one!]) t.equal((await ask('/look', sent)).text, '2')
    t.equal((await clients[0]!.read('any')).revision, revision)
    await one!('/leave', sent)
    t.equal((await other!('/look', sent)).text, '0')
    t.equal(await clients[0]!.count({ prefix: 'sessions/' }), 0)
  }
})

t.test('a session ends with its cookie, and a request prolongs it', async t => {
  const [db] = await startClients(t, 1)
  const store = new SessionStore(db!, { prefix: 'web/', ttl: 5_000 })
  const set = promisify(store.set.bind(store))
  const touch = promisify(store.touch.bind(store))
  const ttlOf = async (id: string): Promise<number> => {
    const { leaseId } = (await db!.get(`web/${id}`))!
    return (await db!.leases.ttl(leaseId))!.ttl
  }
  await set('a', dataOf(60_000))
  await set('b', dataOf(null))
  t.ok(Math.abs((await ttlOf('a')) - 66_000) < 1_000, 'a tenth longer than the cookie')
  // The store subtracts one reading of the clock from another.
  t.ok(Math.abs((await ttlOf('b')) - 5_500) < 400, 'a tenth longer than the option')
  await touch('a', dataOf(600_000, 7))
  t.ok((await ttlOf('a')) > 600_000)
  const found = await promisify(store.get.bind(store))('a')
  t.match(found, { visits: 1, cookie: { originalMaxAge: 600_000, path: '/' } }, 'the data stay as they are')
  t.match(await promisify(store.get.bind(store))('b'), { cookie: { originalMaxAge: null, expires: null } })
  await touch('c', dataOf(60_000))
  t.equal(await promisify(store.get.bind(store))('c'), null, 'a deleted session stays deleted')
  await set('b', dataOf(-1))
  t.equal(await promisify(store.length.bind(store))(), 1)
  t.match(await promisify(store.all.bind(store))(), [{ id: 'a', visits: 1 }])
  await promisify(store.clear.bind(store))()
  t.same(await promisify(store.all.bind(store))(), [])
})

t.test('a session has ended after its time, also if no node has run meanwhile', async t => {
  const [db] = await startClients(t, 1)
  const store = new SessionStore(db!)
  const [set, get] = [promisify(store.set.bind(store)), promisify(store.get.bind(store))]
  await set('a', dataOf(10_000))
  const { value } = (await db!.get('sessions/a'))!
  const hasEndedFor = (ms: number): Promise<unknown> =>
    db!.put('sessions/a', value.replace(/"expires":"[^"]+"/, `"expires":"${new Date(Date.now() - ms).toISOString()}"`))
  await hasEndedFor(500)
  t.match(await get('a'), { visits: 1 }, 'a request may have prolonged it without a write')
  await hasEndedFor(1_100)
  t.equal(await get('a'), null)
})

t.test('a logout wins over a slower request of the same session', async t => {
  const [db] = await startClients(t, 1)
  const store = new SessionStore(db!)
  const [set, get, destroy] = [store.set, store.get, store.destroy].map(call => promisify(call.bind(store) as never))
  await set!('a', dataOf(600_000))
  const slow = (await get!('a')) as unknown as SessionData
  slow.visits++
  await set!('a', slow)
  t.match(await get!('a'), { visits: 2 })
  await destroy!('a')
  await set!('a', slow)
  t.equal(await get!('a'), null)
})

t.test('errors reach the error handler of the application', async t => {
  const [db] = await startClients(t, 1)
  const ask = await serve(t, new SessionStore(db!))
  const { cookie } = await ask('/visit')
  await db!.close()
  t.equal((await ask('/look', cookie)).text, 'STOPPED')
})

t.test('a login that keeps the old cookie is stored, even under the same id', async t => {
  const [db] = await startClients(t, 1)
  const ask = await serveApplications(t)
  const store = new SessionStore(db!)
  let ids = 0
  for (const genid of [() => `id-${++ids}`, () => 'fixed']) {
    const app = express()
      .use(session({ store, genid, secret: 'secret', resave: false, saveUninitialized: false }))
      .use((request, response) => {
        const before = request.session
        request.session.regenerate(() => {
          Object.assign(request.session, before, { visits: (before.visits ?? 0) + 1 })
          response.send(String(request.session.visits))
        })
      })
    let cookie = ''
    for (const visits of ['1', '2', '3']) {
      const { body, headers } = await ask(app, { cookie })
      t.equal(body, visits)
      cookie = headers['set-cookie']?.[0]!.split(';')[0] ?? cookie
    }
  }
})

t.test('saving a session that was prolonged without a write does not delete it', async t => {
  const [db] = await startBuiltClients(t, 1)
  const clock = stoppedClock(t)
  const store = new SessionStore(db!)
  const [set, get] = [promisify(store.set.bind(store)), promisify(store.get.bind(store))]
  await set('a', dataOf(600_000))
  clock.now += 630_000
  await set('a', Object.assign((await get('a'))!, { visits: 2 }))
  t.match(await get('a'), { visits: 2 })
  await set('a', { ...dataOf(600_000), cookie: { originalMaxAge: 600_000, expires: new Date(clock.now - 1) } })
  t.equal(await get('a'), null, 'a date that the application has set is exact')
})

t.test('a request that outlasts its session stores it again, unless it was destroyed', async t => {
  const [db] = await startBuiltClients(t, 1)
  const clock = stoppedClock(t)
  const store = new SessionStore(db!)
  const [set, get] = [promisify(store.set.bind(store)), promisify(store.get.bind(store))]
  const [expired, destroyed] = [dataOf(500), dataOf(500)]
  await Promise.all([
    set('expired', expired),
    set('destroyed', destroyed),
    promisify(store.destroy.bind(store))('destroyed')
  ])
  await until('the end of the lease', async () => (await db!.get('sessions/expired')) === null)
  clock.now += 1_000
  for (const { cookie } of [expired, destroyed]) Object.assign(cookie, dataOf(600_000).cookie)
  await Promise.all([set('expired', expired), set('destroyed', destroyed)])
  t.match(await get('expired'), { visits: 1 })
  t.equal(await get('destroyed'), null)
})

t.test('a cookie with a date and no maxAge, as @fastify/session has them, ends at that date', async t => {
  const [db] = await startBuiltClients(t, 1)
  const clock = stoppedClock(t)
  const store = new SessionStore(db!)
  const [set, get] = [promisify(store.set.bind(store)), promisify(store.get.bind(store))]
  const expires = new Date(clock.now + 600_000)
  await set('a', { cookie: { originalMaxAge: null, expires }, visits: 1 })
  await set('a', (await get('a'))!)
  t.strictSame(await get('a'), { cookie: { originalMaxAge: null, expires: expires.toISOString() }, visits: 1 })
  clock.now += 600_000
  t.equal(await get('a'), null)
})

t.test('a failure that no callback receives becomes a warning, which quotes no session', async t => {
  const [db] = await startClients(t, 1)
  const nextWarning = () => new Promise(resolve => t.capture(process, 'emitWarning', resolve))
  await db!.put('sessions/a', 'hunter2')
  new SessionStore(db!).touch('a', { cookie: {} } as never)
  t.equal(await nextWarning(), 'the session store has failed: the stored session is not JSON')
  await db!.close()
  new SessionStore(db!).destroy('a')
  t.match(await nextWarning(), /^the session store has failed: .*closed/)
})

t.test('compareAndSet replaces only the generation that a request of Fastify has read', async t => {
  const [db] = await startClients(t, 1)
  const store = new SessionStore(db!)
  const [replace, get] = [promisify(store.compareAndSet.bind(store)), promisify(store.get.bind(store))]
  const inGeneration = (generation: string, visits: number) => ({
    ...dataOf(600_000, visits),
    __fastifySessionMetadata: { generation }
  })
  await t.rejects(replace('a', 'a', inGeneration('a', 1)), { code: 'ENOENT' })
  t.equal(await get('a'), null, 'a session that is gone does not return')
  await promisify(store.set.bind(store))('a', dataOf(600_000))
  await Promise.all([2, 3].map(visits => replace('a', 'a', inGeneration('a', visits))))
  const logins = await Promise.allSettled(['b', 'c'].map(next => replace('a', 'a', inGeneration(next, 4))))
  t.same(logins.map(({ status }) => status).toSorted(), ['fulfilled', 'rejected'])
  await t.rejects(replace('a', 'a', inGeneration('a', 5)), { code: 'ENOENT' })
  t.equal((await get('a'))!.visits, 4)
})
