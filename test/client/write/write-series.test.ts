// A call that makes many separate writes says that it is not applied only if none of them is. In virtual time.
import { getEventListeners } from 'node:events'
import { t } from 'tap'
import * as v from 'valibot'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import type { Client } from '../../../lib/client/client.ts'
import { abortReason } from '../../../lib/client/core/call.ts'
import { allWrites, runSeries, WriteSeries } from '../../../lib/client/write/write-series.ts'
import { createCollection } from '../../../lib/collection/collection.ts'
import { createQueue } from '../../../lib/queue/queue.ts'
import { type SimClient, SimClients } from '../../helpers/sim/sim-clients.ts'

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
  const all = allWrites(
    new WriteSeries(),
    errors.map(error => Promise.reject(error))
  )
  t.equal(await all.catch((error: unknown) => error), errors[1])
})

t.test('the error of a series names a write only if that is the whole call', async t => {
  const [unknown, refused] = [{ fate: 'unknown', operationId: 'id' }, { fate: 'not-applied' }] as const
  for (const [changed, isAtLastWrite, outcome, expected] of [
    [0, true, unknown, ['unknown', 'id']],
    [0, false, unknown, ['unknown', undefined]],
    [1, true, unknown, ['unknown', undefined]],
    [0, false, refused, ['not-applied', undefined]],
    [1, true, refused, ['unknown', undefined]]
  ] as const) {
    for (const isAborted of [false, true]) {
      const caller = new AbortController()
      const error = (await runSeries('keys are deleted', caller.signal, (series, signal) => {
        Object.assign(series, { changed, isAtLastWrite })
        if (isAborted) caller.abort()
        throw isAborted ? abortReason(signal!, outcome) : new StrettoError('TIMED_OUT', 'late', outcome)
      }).catch((error: StrettoError) => error)) as StrettoError
      t.strictSame([error.fate, error.operationId], expected)
      t.strictSame([error === caller.signal.reason, getEventListeners(caller.signal, 'abort')], [isAborted, []])
    }
  }
})

t.test('after a change, an earlier abort gets the unknown fate, and an error of the caller stays as it is', async t => {
  const [reason, bug] = [new Error('enough'), new TypeError('a bug in a schema')]
  const failWith = (given?: AbortSignal): Promise<unknown> =>
    runSeries('keys are deleted', given, (series, signal) => {
      series.changed++
      throw signal?.reason ?? bug
    }).catch((error: unknown) => error)
  t.equal(await failWith(AbortSignal.abort(reason)), reason)
  t.equal(Reflect.get(reason, 'fate'), 'unknown')
  for (const signal of [undefined, new AbortController().signal]) t.equal(await failWith(signal), bug)
})
