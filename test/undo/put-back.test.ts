// `undo` without `--writes` in a simulated cluster: what becomes of each deleted key.
import { t } from 'tap'
import { op } from '../../lib/client/client.ts'
import { createQueue } from '../../lib/queue/queue.ts'
import { entriesInHistory } from '../../lib/undo/history-entries.ts'
import { PutBack, type PutBackTerms } from '../../lib/undo/put-back.ts'
import { restoredExpiry } from '../../lib/undo/restored-expiry.ts'
import { startUndoTest } from './simulated-undo.ts'

async function start() {
  const test = await startUndoTest()
  const { db } = test.undo.connect()
  const run = async (revision: number, terms: Partial<PutBackTerms>): Promise<string[]> => {
    const putBack = new PutBack(db, {
      range: { from: Buffer.from('k/'), to: Buffer.from('k0') },
      read: range => entriesInHistory(db, range, revision),
      revision,
      deletion: revision + 1,
      readSurvivors: () => Promise.reject(new Error('the history has all changes')),
      writes: true,
      ttlMs: undefined,
      allJobs: false,
      ...terms
    })
    const outcomes: string[] = []
    for await (const [, outcome] of putBack.run()) outcomes.push(outcome)
    return outcomes
  }
  return {
    ...test,
    putBack: (revision: number, terms: Partial<PutBackTerms> = {}) => test.sim.end(run(revision, terms))
  }
}

t.test('each key has its outcome, and a preview writes nothing', async t => {
  const { sim, db, commit, putBack, values } = await start()
  await sim.end(sim.client().db.namespace('k/').lock('lock'))
  const lease = await sim.end(db.leases.grant({ ttl: '1h' }))
  await commit(op.put('k/a', 'a', { lease }), op.put('k/b', 'b', { ttl: '1h' }), op.put('outside', ''))
  const good = await commit(...['c', 'd', 'e'].map(id => op.put(`k/${id}`, id)))
  await commit(op.deleteRange({ from: 'k/', to: 'k/e' }))
  await commit(op.put('k/c', 'new'), op.put('k/d', 'new'))
  await commit(op.delete('k/d'), op.delete('k/e'))
  for (const writes of [false, true]) {
    t.same(await values(), ['new'])
    t.same(await putBack(good, { writes }), ['expired', 'restored', 'unknownTtl', 'kept', 'superseded', 'deletedLater'])
  }
  t.match(await sim.end(db.get('k/a')), { leaseId: lease.id })
  await putBack(good, { deletion: null, ttlMs: 5_000 })
  t.same(await values(), ['a', 'b', 'new', 'e'])
})

t.test('each job has its outcome', async t => {
  const { sim, db, revision, putBack } = await start()
  const queue = createQueue<number>(db.namespace('k/'), 'q')
  for (const id of ['a', 'b', 'c', 'd']) await sim.end(queue.add(1, { id }))
  const good = await revision()
  for (const id of ['a', 'b', 'c']) await sim.end(queue.remove(id))
  await sim.end(queue.add(2, { id: 'c' }).then(() => queue.remove('c')))
  for (const writes of [false, true])
    t.same(await putBack(good, { writes }), ['restored', 'deletedLater', 'superseded', 'kept'])
  t.same(await putBack(good, { deletion: null }), ['kept', 'restored', 'superseded', 'kept'])
})

t.test('a key whose lease is gone gets the time that it had left, if that is a possible ttl', async t => {
  const expiryAt = (expiresAt: number | null) =>
    restoredExpiry({ leaseId: 7, expiresAt }, { living: new Set(), now: 5_000, ttlMs: 9_000 })
  t.strictSame([6_000.5, 5_999, null].map(expiryAt), [{ ttl: 1_000 }, 'expired', { ttl: 9_000 }])
})
