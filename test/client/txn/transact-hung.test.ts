// What ends a `transact` or `update` whose function hangs, and what becomes of the function. In virtual time.
import { getEventListeners } from 'node:events'
import { t } from 'tap'
import type { CallOptions } from '../../../lib/client/options.ts'
import { createCollection } from '../../../lib/collection/collection.ts'
import { createQueue } from '../../../lib/queue/queue.ts'
import { Crowd, never, raise } from '../contention/crowd.ts'

t.test('a timeout or signal of the call ends it, and its function has no effect afterwards', async t => {
  const crowd = await Crowd.start()
  const db = crowd.db(0)
  const users = createCollection(db, 'users/', 'json', { unique: { name: ['name'] } })
  const limits: (() => CallOptions)[] = [() => ({ timeout: 300 }), () => ({ signal: crowd.abortAfter(300) })]
  for (const limit of limits) {
    const steps: string[] = []
    const start = crowd.sim.now
    const transact = db.transact(async tx => {
      await raise(tx, 'key')
      await crowd.sleep(400)
      // An error of one of these calls would be an unhandled rejection, which fails this test.
      void crowd.sleep(1).then(() => (tx.put('key', 'late'), steps.push('put')))
      const reads = [
        tx.get('a'),
        tx.getMany(['b']),
        tx.range({ prefix: 'c' }),
        tx.in(users.by.name).get({ name: 'ada' }),
        tx.in(users.by.name).count(),
        tx.in(createQueue(db, 'mails')).remove('a')
      ]
      await crowd.sleep(100)
      await Promise.all(reads).finally(() => steps.push('read'))
      steps.push('returned')
    }, limit())
    const errors = await crowd.sim.end(
      Promise.all([transact, db.update('key', () => never, limit())].map(call => call.catch((error: unknown) => error)))
    )
    for (const error of errors)
      t.match(error, { fate: 'not-applied', message: /while its function was running|aborted/ })
    t.equal(Math.round(crowd.sim.now - start), 300)
    await crowd.sim.rest(1_000)
    t.strictSame([steps, await crowd.sim.end(db.get('key'))], [['put', 'read'], null])
  }
  t.match(await crowd.sim.rejection(db.transact(() => never, { signal: AbortSignal.abort() })), { name: 'AbortError' })
})

t.test('a read that the cluster does not answer keeps its error, and a commit that was sent stays unknown', async t => {
  const crowd = await Crowd.start()
  const { db, name } = crowd.clients[0]!
  const cut = () => crowd.sim.cluster.links.cut(['n1'], [name])
  t.match(await crowd.sim.rejection(db.transact(tx => raise(tx, 'key').then(cut), { timeout: 300 })), {
    fate: 'unknown'
  })
  t.match(await crowd.sim.rejection(db.transact(tx => tx.get('key'), { timeout: 310 })), {
    message: /the read timed out/
  })
})

t.test('the default timeout and `close` release the reservation, and the function still returns', async t => {
  for (const closes of [false, true]) {
    const crowd = await Crowd.start()
    const db = crowd.db(0)
    let runs = 0
    const call = db.transact(async tx => {
      await tx.get('key')
      if (++runs === 2) return await crowd.sleep(20_000).then(() => 'read')
      await Promise.all([db.put('key', '0'), crowd.sleep(4_800)])
      return tx.put('key', '1')
    })
    await crowd.sim.rest(closes ? 6_000 : db.internals.session.timeoutMs + 100)
    if (closes) void db.close()
    const ms = await crowd.timed(crowd.db(1).transact(tx => raise(tx, 'key')))
    t.ok(ms < 50, `a rival has waited for ${ms} ms`)
    t.equal(await crowd.sim.end(call), 'read')
  }
})

t.test(
  'a function that returns leaves no listener on its signal, and no timer that keeps the process alive',
  async t => {
    const crowd = await Crowd.start()
    const { signal } = new AbortController()
    const { env } = crowd.db(0).internals.session.context
    const after = env.after.bind(env)
    const timers: boolean[] = []
    env.after = (ms, wake) => {
      if (ms < 1_000_000) return after(ms, wake)
      const at = timers.push(true) - 1
      return () => void (timers[at] = false)
    }
    await crowd.sim.end(crowd.db(0).transact(() => crowd.sleep(1), { signal, timeout: '1h' }))
    t.strictSame([getEventListeners(signal, 'abort'), timers], [[], [false]])
  }
)
