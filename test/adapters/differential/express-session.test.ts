// Random requests see the same sessions with MemoryStore on one server as with SessionStore on several.
import assert from 'node:assert/strict'
import { promisify } from 'node:util'
import express, { type Request } from 'express'
import session, { MemoryStore, type SessionOptions, type Store } from 'express-session'
import fc from 'fast-check'
import { t } from 'tap'
import { SessionStore } from '../../../lib/adapters/express-session.ts'
import {
  freshPrefix,
  scenarioRuns,
  serveApplications,
  startBuiltClients,
  stoppedClock
} from '../../helpers/client/adapter-scenarios.ts'

const minute = 60_000

function call({ session }: Request, method: 'save' | 'reload' | 'regenerate' | 'destroy'): Promise<unknown> {
  return new Promise(resolve => session[method](resolve))
}

const actions: Readonly<Record<string, (request: Request) => unknown>> = {
  write: ({ session }) => Object.assign(session, { visits: (session.visits ?? 0) + 1, text: 'ü\ud800\0' }),
  remove: ({ session }) => Reflect.deleteProperty(session, 'text'),
  save: request => call(request, 'save'),
  reload: request => call(request, 'reload'),
  regenerate: request => call(request, 'regenerate'),
  destroy: request => call(request, 'destroy'),
  unset: request => Object.assign(request, { session: null }),
  touch: ({ session }) => session.touch(),
  /** What Passport does with `keepSessionInfo`. */
  async logIn(request) {
    const before = request.session
    await call(request, 'regenerate')
    Object.assign(request.session, before, { user: 'ada' })
    await call(request, 'save')
  },
  rememberMe: ({ session }) => Object.assign(session.cookie, { maxAge: 100 * minute }),
  prolongSlightly: ({ session }) => Object.assign(session.cookie, { maxAge: 10.5 * minute }),
  shorten: ({ session }) => Object.assign(session.cookie, { maxAge: 9.5 * minute }),
  expire: ({ session }) => Object.assign(session.cookie, { maxAge: -1 }),
  endWithBrowser: ({ session }) => Object.assign(session.cookie, { expires: false }),
  restrict: ({ session }) => Object.assign(session.cookie, { sameSite: 'strict' })
}

const settings = fc.record({
  resave: fc.boolean(),
  saveUninitialized: fc.boolean(),
  rolling: fc.boolean(),
  unset: fc.constantFrom('keep' as const, 'destroy' as const),
  cookie: fc.constantFrom({ maxAge: 10 * minute }, {})
})

const step = fc.record({
  waitMs: fc.constantFrom(0, 0, 1_000, 0.75 * minute, 5 * minute, 9.5 * minute, 11 * minute),
  server: fc.nat(1),
  visitor: fc.nat(1),
  names: fc.array(fc.oneof(fc.constant('write'), fc.constantFrom(...Object.keys(actions))), { maxLength: 2 })
})

/**
 * Servers with these stores. Each answers with the session that it has found, and then runs the actions of the request.
 */
function site(stores: readonly Store[], options: Omit<SessionOptions, 'secret'>) {
  let ids = 0
  const servers = stores.map(store =>
    express()
      .use(session({ ...options, store, secret: 'secret', genid: () => `id-${++ids}` }))
      .use(async (request, response) => {
        const { cookie, ...data } = request.session
        // The stored date may be earlier than that of MemoryStore.
        const attributes = { ...(JSON.parse(JSON.stringify(cookie)) as object), expires: Boolean(cookie.expires) }
        for (const name of JSON.parse(request.get('actions')!) as string[])
          if (request.session) await actions[name]!(request)
        response.json({ data, attributes })
      })
  )
  return { servers, cookies: ['', ''] }
}

/** Whether MemoryStore has ended a session that SessionStore may keep for another tenth of its time. */
function hasJustEndedOne(store: MemoryStore, now: number): boolean {
  return Object.values((store as unknown as { sessions: Record<string, string> }).sessions).some(text => {
    const { expires, originalMaxAge } = JSON.parse(text).cookie
    return Date.parse(expires) <= now && now < Date.parse(expires) + originalMaxAge / 10
  })
}

t.test('requests see the same sessions and cookies as with MemoryStore', async t => {
  const clients = await startBuiltClients(t, 2)
  const ask = await serveApplications(t)
  const clock = stoppedClock(t)
  const steps = fc.array(step, { maxLength: 16, size: 'max' })
  const property = fc.asyncProperty(settings, steps, async (options, steps) => {
    const prefix = freshPrefix()
    const memory = new MemoryStore()
    const stores = clients.map(db => new SessionStore(db, { prefix }))
    const sites = [site([memory, memory], options), site(stores, options)]
    for (const { waitMs, server, visitor, names } of steps) {
      clock.now += waitMs
      while (hasJustEndedOne(memory, clock.now)) clock.now += minute
      const [expected, actual] = await Promise.all(
        sites.map(async ({ servers, cookies }) => {
          const { headers, body } = await ask(servers[server]!, {
            cookie: cookies[visitor]!,
            actions: JSON.stringify(names)
          })
          cookies[visitor] = headers['set-cookie']?.[0]!.split(';')[0] ?? cookies[visitor]!
          return { setCookie: headers['set-cookie'], body: JSON.parse(body) as unknown }
        })
      )
      assert.deepEqual(actual, expected)
    }
    while (hasJustEndedOne(memory, clock.now)) clock.now += minute
    const ids = Object.keys((await promisify(memory.all.bind(memory))()) ?? {})
    const all = await promisify(stores[0]!.all.bind(stores[0]))()
    assert.deepEqual(all!.map(({ id }) => id).toSorted(), ids.toSorted())
    assert.equal(await promisify(stores[1]!.length.bind(stores[1]))(), ids.length)
  })
  // A request that changes only the cookie reaches the store as `touch`. Random scenarios seldom try each such change.
  const plain = { resave: false, saveUninitialized: false, rolling: false, unset: 'keep' } as const
  const examples = [{}, { maxAge: 10 * minute }].flatMap(cookie =>
    ['endWithBrowser', 'restrict', 'shorten', 'prolongSlightly'].map(change => [
      { ...plain, cookie },
      [['write'], [change], []].map(names => ({ waitMs: 0, server: 0, visitor: 0, names }))
    ])
  )
  await t.resolves(fc.assert(property, { ...scenarioRuns, examples: examples as never }))
})
