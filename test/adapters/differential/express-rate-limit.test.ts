// Random requests are limited in the same way by the memory store on one server and by RateLimitStore on several.
import assert from 'node:assert/strict'
import express from 'express'
import { type AugmentedRequest, MemoryStore, type Options, rateLimit, type Store } from 'express-rate-limit'
import fc from 'fast-check'
import { t } from 'tap'
import { RateLimitStore } from '../../../lib/adapters/express-rate-limit/express-rate-limit.ts'
import {
  freshPrefix,
  scenarioRuns,
  serveApplications,
  startBuiltClients,
  stoppedClock
} from '../../helpers/client/adapter-scenarios.ts'

const visitors = ['ada', 'ada/1', '', 'x'.repeat(9_000), 'lone \ud800', 'lone \ud801']
/** Up to so many refusals in a window, all servers know the count. */
const exactRefusals = 10

const settings = fc.record({
  windowMs: fc.constantFrom(600_000, 900_000),
  limit: fc.constantFrom<Options['limit']>(1, 3, () => 2),
  skipFailedRequests: fc.boolean(),
  skipSuccessfulRequests: fc.boolean()
})

const step = fc.record({
  waitMs: fc.constantFrom(0, 0, 0, 1, 300_000, 600_000),
  server: fc.nat(1),
  visitor: fc.oneof(fc.constant(0), fc.nat(visitors.length - 1)),
  action: fc.constantFrom('succeed', 'succeed', 'fail', 'fail', 'flood', 'resetKey', 'getKey', 'decrement', 'resetAll')
})

function serverWith(store: Store, options: Partial<Options>) {
  const decrements: Promise<void>[] = []
  const decrement = store.decrement.bind(store)
  // The limiter takes a request back after its response, and the next step must not overtake that.
  store.decrement = key => void decrements.push(Promise.resolve(decrement(key)))
  const answer = (status: number) => (request: express.Request, response: express.Response) => {
    const { used, remaining, resetTime } = (request as AugmentedRequest)['rateLimit']!
    response.status(status).json({ used, remaining, end: Number(resetTime) })
  }
  const keyGenerator = (request: express.Request) => visitors[Number(request.get('visitor'))]!
  const limiter = rateLimit({ ...options, store, keyGenerator, handler: answer(429), validate: false })
  const app = express().use(limiter, (request, response) => answer(Number(request.get('status')))(request, response))
  return { app, limiter, store, settled: () => Promise.all(decrements.splice(0)) }
}

t.test('the same requests pass as with the memory store', async t => {
  const clients = await startBuiltClients(t, 2)
  const ask = await serveApplications(t)
  const clock = stoppedClock(t)
  const steps = fc.array(step, { maxLength: 12, size: 'max' })
  const property = fc.asyncProperty(settings, steps, async (options, steps) => {
    const prefix = freshPrefix()
    const memory = new MemoryStore()
    const reference = serverWith(memory, options)
    // Stops its timer, which only frees memory.
    memory.shutdown()
    const servers = clients.map(db => serverWith(new RateLimitStore(db, { prefix }), options))
    const limit = typeof options.limit === 'number' ? options.limit : 2
    const capped = (count = 0): number => Math.min(count, limit + exactRefusals)
    for (const { waitMs, server, visitor, action } of steps) {
      clock.now += waitMs
      const key = visitors[visitor]!
      // Without a request before it, the memory store begins a window. With unwritten refusals, the counts differ.
      const hits = (await memory.get(key))?.totalHits
      if (action === 'decrement' && (hits === undefined || hits > limit)) continue
      const run = async ({ app, limiter, store, settled }: typeof reference): Promise<unknown> => {
        if (action === 'resetKey') return limiter.resetKey(key)
        if (action === 'resetAll') return store.resetAll!()
        if (action === 'getKey') return capped((await limiter.getKey(key))?.totalHits)
        if (action === 'decrement') return Promise.all([store.decrement(key), settled()])
        const replies = []
        for (let left = action === 'flood' ? 16 : 1; left > 0; left--) {
          const { status, body } = await ask(app, {
            visitor: String(visitor),
            status: action === 'fail' ? '401' : '200'
          })
          await settled()
          const { used, remaining, end } = JSON.parse(body)
          replies.push({ status, used: capped(used), remaining, end })
        }
        return replies
      }
      const [expected, actual] = await Promise.all([run(reference), run(servers[server]!)])
      assert.deepEqual(actual, expected)
    }
  })
  await t.resolves(fc.assert(property, scenarioRuns))
})
