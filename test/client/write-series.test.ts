// A call that makes many separate writes says that it is not applied only if none of them is. In virtual time.
import { t } from 'tap'
import * as v from 'valibot'
import { StrettoError } from '../../lib/base/errors.ts'
import type { Client } from '../../lib/client/client.ts'
import { WriteSeries } from '../../lib/client/write/write-series.ts'
import { createCollection } from '../../lib/collection/collection.ts'
import { createQueue } from '../../lib/queue/queue.ts'
import { type SimClient, SimClients } from '../helpers/sim/sim-clients.ts'

const ids = ['a', 'b', 'c']
const addJobs = (db: Client) => Promise.all(ids.map(id => createQueue(db, 'mails').add(id)))

const calls: Record<string, Record<'prepare' | 'call', (db: Client) => Promise<unknown>>> = {
  'jobs are removed': { prepare: addJobs, call: db => createQueue(db, 'mails').empty() },
  'jobs are retried': {
    prepare: async db => {
      await addJobs(db)
      const queue = createQueue(db, 'mails')
      const worker = queue.work(() => Promise.reject(new Error('no route')), { attempts: 1, onError: () => {} })
      while ((await queue.stats()).dead < ids.length);
      await worker.stop()
    },
    call: db => createQueue(db, 'mails').retryAll()
  },
  'records are rewritten': {
    prepare: db => Promise.all(ids.map(id => db.put(`users/${id}`, '{}'))),
    call: db => createCollection(db, 'users/', v.object({ plan: v.optional(v.string(), 'free') }), {}).rewrite()
  }
}

for (const [changes, { prepare, call }] of Object.entries(calls)) {
  t.test(`a call that fails says how many ${changes} already`, async t => {
    const sim = await new SimClients(1, 1).awaitBootstrap()
    const [{ db }] = (await sim.clients(1)) as [SimClient]
    await sim.end(prepare(db))
    const { session } = db.internals
    const sendWrite = session.sendWrite.bind(session)
    const refusal = new StrettoError('OVERLOADED', 'too busy', { fate: 'not-applied' })
    let refusals = Number.POSITIVE_INFINITY
    session.sendWrite = (...request) => (refusals-- > 0 ? Promise.reject(refusal) : sendWrite(...request))
    t.equal(await sim.rejection(call(db)), refusal)
    refusals = 1
    t.match(await sim.rejection(call(db)), {
      code: 'OVERLOADED',
      fate: 'unknown',
      message: `at least 2 ${changes} already`
    })
  })
}

t.test('a write with an unknown outcome has priority over one that was refused before it', async t => {
  const errors = (['not-applied', 'unknown'] as const).map(fate => new StrettoError('TIMED_OUT', 'late', { fate }))
  const all = new WriteSeries().all(errors.map(error => Promise.reject(error)))
  t.equal(await all.catch((error: unknown) => error), errors[1])
})

t.test('the error of a series names only a write whose outcome is unknown', async t => {
  const series = new WriteSeries()
  await series.all([Promise.resolve(true)])
  const named = (['not-applied', 'unknown'] as const).map(fate => {
    const error = new StrettoError('TIMED_OUT', 'late', { fate, operationId: 'id' })
    return (series.errorOf(error, 'keys are deleted', null) as StrettoError).operationId
  })
  t.strictSame(named, [undefined, 'id'])
})

t.test('after a change, the reason of an abort gets the unknown fate, and any other error stays as it is', async t => {
  const series = new WriteSeries()
  await series.all([Promise.resolve(true)])
  const [reason, bug] = [new Error('enough'), new TypeError('a bug in a schema')]
  t.equal(series.errorOf(reason, 'keys are deleted', AbortSignal.abort(reason)), reason)
  t.equal(Reflect.get(reason, 'fate'), 'unknown')
  for (const signal of [undefined, new AbortController().signal])
    t.equal(series.errorOf(bug, 'keys are deleted', signal), bug)
})
