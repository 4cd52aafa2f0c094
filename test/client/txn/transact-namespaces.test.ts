// Transactions across namespaces, under a lock, and with many callers on one key.
import t from 'tap'
import * as v from 'valibot'
import { cmp, op } from '../../../lib/client/client.ts'
import { SimClients } from '../../helpers/sim/sim-clients.ts'

const sim = await new SimClients(7).awaitBootstrap()
const { db } = sim.client()
const lots = db.sub('lots/', v.object({ price: v.number(), open: v.optional(v.boolean(), true) }))
const photos = db.sub('photos/', 'bytes')

void t.test('namespaces take part with their own prefix and encoding, all at one revision', async t => {
  const seen = await sim.end(
    lots.transact(async tx => {
      tx.put('lamp', { price: 1 })
      tx.in(photos).put('lamp', Uint8Array.of(255))
      return [await tx.in(lots).range({}), await tx.in(db).get('lots/lamp')] as const
    })
  )
  t.match(seen, [[{ key: 'lamp', value: { price: 1, open: true } }], { value: '{"price":1,"open":true}' }])
  const [lot, photo] = await sim.end(Promise.all([lots.get('lamp'), photos.get('lamp')]))
  t.same([photo?.modRevision, [...photo!.value]], [lot?.modRevision, [255]])
  const failing = db.transact(tx => {
    tx.in(photos).delete('lamp')
    throw new Error('no')
  })
  t.match(await sim.rejection(failing), { message: 'no' })
  t.equal(await sim.end(photos.count()), 1)
})

void t.test('a change in any namespace that was read is a conflict', async t => {
  let runs = 0
  const copy = db.transact(async tx => {
    const lot = await tx.in(lots).get('lamp')
    if (++runs === 1) await lots.put('lamp', { price: 2 })
    tx.put('copy', String(lot?.value.price))
  })
  await sim.end(copy)
  t.same([runs, (await sim.end(db.get('copy')))?.value], [2, '2'])
})

void t.test('a namespace of another client is refused', async t => {
  const foreign = sim.client().db
  t.match(await sim.rejection(db.transact(tx => tx.in(foreign))), { code: 'BAD_REQUEST', message: /its own client/ })
  t.match(await sim.rejection(db.transact(tx => tx.in('lots/' as never))), { code: 'BAD_REQUEST' })
})

void t.test('transact, txn and update write only while their lock is held', async t => {
  const fencing = await sim.end(lots.lock('l'))
  const calls: (() => Promise<unknown>)[] = [
    () => db.transact(tx => tx.put('f', 'transact'), { fencing }),
    () => db.update('f', () => 'update', { fencing }),
    () => db.txn().then(op.put('f', 'then')).commit({ fencing }),
    () => db.txn().if(cmp('f').absent()).else(op.put('f', 'else'), op.get('f')).commit({ fencing })
  ]
  let result: unknown
  for (const call of calls) result = await sim.end(call())
  t.match(result, { succeeded: false, responses: [Object, { value: 'else', version: 4 }] })
  await sim.end(fencing.release())
  for (const call of calls) {
    t.match(await sim.rejection(call()), { code: 'FENCED', fate: 'not-applied', message: /the lock 'l' is no longer/ })
  }
  t.equal((await sim.end(db.get('f')))?.version, 4)
})

void t.test('op.add gives a new counter its ttl, and refuses unknown options', async t => {
  const add = db.txn().then(op.add('hits', 2, { ttl: 1000 }))
  t.match(await sim.end(Promise.all([add.commit(), add.commit()])), [
    { responses: [{ value: 2 }] },
    { responses: [{ value: 4 }] }
  ])
  await sim.rest(2000)
  t.equal(await sim.end(db.get('hits')), null)
  t.match(
    await sim.rejection(
      db
        .txn()
        .then(op.add('hits', 1, { lease: 1 } as never))
        .commit()
    ),
    { code: 'BAD_REQUEST' }
  )
})

void t.test('thirty callers that keep changing one key from three clients all finish in time', async t => {
  const clients = await sim.clients(3)
  const callers = Array.from({ length: 30 }, async (_, at) => {
    const counts = clients[at % 3]!.db.sub<number>('hot/', 'json')
    for (let round = 0; round < 10; round++) {
      if (at % 2 === 0) await counts.update('n', n => (n ?? 0) + 1, { timeout: '5s' })
      else await counts.transact(async tx => tx.put('n', ((await tx.get('n'))?.value ?? 0) + 1), { timeout: '5s' })
    }
  })
  await sim.end(Promise.all(callers))
  t.equal((await sim.end(db.get('hot/n')))?.value, '300')
})

void t.test('a change that is called by the change whose turn it is does not wait forever', async t => {
  let runs = 0
  const outer = db.update('nested', async () => {
    if (++runs === 1) await db.put('nested', 'conflict')
    return await db.transact(async tx => `${(await tx.get('nested'))?.value}!`)
  })
  t.equal((await sim.end(outer)).value, 'conflict!')
})
