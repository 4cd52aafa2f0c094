// `undo --writes` when the cluster refuses a commit, or its answer is lost.
import { t } from 'tap'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import { op } from '../../lib/client/client.ts'
import { createQueue } from '../../lib/queue/queue.ts'
import { receiptKey } from '../../lib/undo/writes/receipt.ts'
import { declareIndex } from '../helpers/client/declare-index.ts'
import { startUndoTest } from './simulated-undo.ts'

t.test('an undo that frees room works under a full quota of the whole store, and is recognized later', async t => {
  for (const limit of [{ maxBytes: 1 }, { maxKeys: 1 }]) {
    const { sim, db, undo, commit } = await startUndoTest()
    for (const key of ['k/a', 'k/b', 'k/c']) await commit(op.put(key, 'x'))
    await commit(op.put('k/b', 'longer'))
    // The undo of this one alone would need room.
    await commit(op.delete('k/a'))
    await sim.end(db.quotas.set('', limit))
    t.match(await undo.run({ prefix: '', after: 1 }), { undone: 5, kept: { length: 0 } })
    t.equal(await sim.end(db.count({ prefix: '' })), 0)
    t.match(await undo.run({ prefix: '', after: 1 }), { undone: 0, alreadyUndone: 5 })
  }
})

t.test('a transaction that a quota refuses is kept, unless older ones free the room', async t => {
  const { sim, db, undo, commit, values } = await startUndoTest()
  await commit(op.put('k/a', 'a'), op.put('k/b', 'b'))
  for (const step of [op.put('k/flood', 'x'), op.delete('k/a'), op.delete('k/b')]) await commit(step)
  await sim.end(db.quotas.set('k/', { maxKeys: 1 }))
  t.match(await undo.run({ prefix: 'k/', after: 2 }), {
    undone: 2,
    kept: [{ reason: 'quota', refusal: /^the .*quota/ }]
  })
  await sim.end(db.quotas.set('k/', { maxKeys: 2 }))
  t.match(await undo.run({ prefix: 'k/', after: 2 }), { undone: 1, alreadyUndone: 2 })
  t.same(await values(), ['a', 'b'])
})

t.test('a unique index keeps a transaction with all its keys, but not for a value on the way', async t => {
  const { sim, db, undo, commit, values } = await startUndoTest()
  const seat = (id: string, number: number) => op.put(`k/${id}`, `{"seat":${number}}`)
  await sim.end(declareIndex(db, 'k/', ['seat'], { unique: true }))
  const after = await commit(seat('a', 1), seat('b', 2))
  for (const step of [seat('a', 3), seat('b', 4), seat('b', 5)]) await commit(step, op.add('moves'))
  await commit(seat('c', 1), seat('d', 4))
  const namedKeys = [{ key: 'moves', isPrefix: false, treatment: 'subtract' }] as const
  const kept = [{ revision: after + 1, reason: 'index', isPartial: false }]
  t.match(await undo.run({ prefix: 'k/', after, until: after + 3, namedKeys }), { undone: 2, kept })
  t.same((await values()).join().match(/\d/g), ['3', '2', '1', '4'])
  t.match(await sim.end(db.get('moves')), { value: '1' })
})

t.test('a wrong job does not return with a removal that an index has refused at first', async t => {
  const { sim, db, undo, commit, revision, values } = await startUndoTest()
  const queue = createQueue<string>(db, 'mail')
  await sim.end(declareIndex(db, 'k/', ['seat'], { unique: true }))
  const after = await commit(op.put('k/a', '{"seat":1}'))
  await commit(op.put('k/a', '{"seat":2}'))
  await sim.end(queue.add('bad', { id: 'a' }))
  await sim.end(
    db.transact(async tx => {
      await tx.in(queue).remove('a')
      tx.delete('k/a')
    })
  )
  const until = await revision()
  await commit(op.put('k/b', '{"seat":2}'))
  const ran: string[] = []
  queue.work(({ data }) => void ran.push(data))
  // A worker could start a job that returns only between two commits.
  const afterCommit = async () => t.equal(await queue.get('a'), null)
  const report = await undo.run({ prefix: '', after, until }, { afterCommit })
  await sim.rest(500)
  t.same([report.undone, report.returnedJobs, report.untouchedJobs, ran], [3, [], [], []])
  t.same(await values(), ['{"seat":1}', '{"seat":2}'])
})

t.test('a lost answer takes nothing back twice, and an interrupted run leaves no receipt', async t => {
  for (const hook of ['beforeCommit', 'afterCommit']) {
    const { sim, db, undo, commit, values } = await startUndoTest()
    for (const value of ['a', 'b', 'c']) await commit(op.put('k/a', value))
    const failOnce = (code: 'SESSION_EXPIRED' | 'BAD_REQUEST') => {
      let calls = 0
      return async (): Promise<void> => {
        if (calls++ === 0) throw new StrettoError(code, 'injected')
      }
    }
    t.match(await undo.run({ prefix: 'k/', after: 3 }, { [hook]: failOnce('SESSION_EXPIRED') }), { undone: 1 })
    t.same(await values(), ['b'])
    await t.rejects(undo.run({ prefix: 'k/', after: 2 }, { beforeCommit: failOnce('BAD_REQUEST') }), /injected/)
    await t.rejects(
      undo.run({ prefix: 'k/', after: 2 }, { afterCommit: () => Promise.reject(new Error('ends')) }),
      /ends/
    )
    await sim.rest(3_000)
    t.equal(await sim.end(db.count({ prefix: receiptKey })), 0, 'no receipt keeps the names of keys from being erased')
  }
})

t.test('writes from a backup that do not match the cluster change nothing', async t => {
  const { undo, commit, values } = await startUndoTest()
  for (const value of ['a', 'b']) await commit(op.put('k/a', value))
  const changes = [{ key: 'k/a', value: Buffer.from('a'), leaseId: 0, previous: null }]
  const run = undo.run({
    prefix: 'k/',
    after: 1,
    readBackup: async (_, take) => {
      take({ revision: 2, isExpiry: false, changes })
      return 3
    }
  })
  await t.rejects(run, { code: 'CORRUPT' })
  t.same(await values(), ['b'])
})
