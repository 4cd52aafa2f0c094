// A transaction makes an expiring key permanent only if its function says so.
import { t } from 'tap'
import type { Entry, Transaction } from '../../../lib/client/client.ts'
import { createCollection } from '../../../lib/collection/collection.ts'
import { collectionTest, errorOf } from '../../helpers/sim/sim-collections.ts'

const refusal = { code: 'BAD_REQUEST', fate: 'not-applied', message: 'makes an expiring key permanent' }
const hold = { cart: 7, seat: 'a1' }

collectionTest(t, 'after each kind of read, the put of an expiring key must name its lease', async (t, { db }) => {
  const holds = createCollection(db, 'holds/', 'json', { indexes: { cart: ['cart'] }, unique: { seat: ['seat'] } })
  await holds.ready()
  const reads: Record<string, (tx: Transaction<unknown>) => Promise<Entry<unknown> | null | undefined>> = {
    get: tx => tx.get('k'),
    range: async tx => (await tx.range({ prefix: '' }))[0],
    query: async tx => (await tx.in(holds.by.cart).range({ where: { cart: 7 } }))[0],
    page: async tx => (await tx.in(holds.by.cart).page({ limit: 1 })).entries[0],
    lookup: tx => tx.in(holds.by.seat).get({ seat: 'a1' })
  }
  const { id } = await db.lease({ ttl: '1h' })
  for (const [name, read] of Object.entries(reads)) {
    for (const source of ['stored', 'own lease', 'own ttl']) {
      const rewrite = async (optionsOf: (entry: Entry<unknown>) => object): Promise<number> => {
        await holds.put('k', hold, { lease: source === 'stored' ? id : 0 })
        await holds.transact(async tx => {
          if (source !== 'stored') tx.put('k', hold, source === 'own ttl' ? { ttl: '1h' } : { lease: id })
          tx.put('k', hold, optionsOf((await read(tx))!))
        })
        return (await holds.get('k'))!.leaseId
      }
      const what = `${name}, ${source}`
      t.match(await errorOf(rewrite(() => ({}))), refusal, what)
      t.equal(await rewrite(() => ({ lease: 0 })), 0, what)
      t.equal(await rewrite(() => ({ ttl: undefined })), 0, what)
      t.not(await rewrite(() => ({ ttl: '1h' })), 0, what)
      const kept = rewrite(({ leaseId }) => ({ lease: leaseId }))
      if (source === 'own ttl') t.match(await errorOf(kept), { code: 'BAD_REQUEST', message: 'pass its `ttl`' }, what)
      else t.equal(await kept, id, what)
    }
  }
})

collectionTest(t, 'a put that writes back no expiring entry needs no lease', async (t, { db }) => {
  const bodies: ((tx: Transaction<string>) => unknown)[] = [
    () => {},
    tx => tx.put('k', '', { ttl: '1h' }),
    async tx => (await tx.get('k'), tx.delete('k')),
    async tx => (await tx.get('k'), tx.put('k', '', { lease: 0 }))
  ]
  for (const body of bodies) {
    await db.put('k', '', { ttl: '1h' })
    await db.transact(async tx => (await body(tx), tx.put('k', 'new')))
    t.match(await db.get('k'), { value: 'new', leaseId: 0 })
  }
  await db.put('k', '', { ttl: '1h' })
  const insert = db.transact(async tx => (await tx.get('k'), tx.put('k', '', { ifAbsent: true })))
  t.match(await errorOf(insert), { code: 'CONDITION_FAILED' })
})

collectionTest(t, 'a counter shows the lease that it keeps', async (t, { db }) => {
  const count = (key: string, options = {}) => db.transact(tx => (tx.increment(key, 1, options), tx.get(key)))
  const { leaseId } = await db.put('expiring', '1', { ttl: '1h' })
  t.equal((await count('expiring'))!.leaseId, leaseId)
  t.equal((await count('permanent'))!.leaseId, 0)
  t.equal((await count('permanent', { ttl: '1h' }))!.leaseId, 0)
  t.equal((await count('new', { ttl: '1h' }))!.leaseId, -1)
})

collectionTest(t, 'contended calls get the lease that an uncommitted call has asked for', async (t, { db }) => {
  await db.put('k', '0')
  const visit = (at: number) =>
    db.transact(async tx => {
      if (at % 2 === 0) return tx.put('k', (await tx.get('k'))!.value, { ttl: '1h' })
      tx.increment('k')
      const { value, leaseId } = (await tx.get('k'))!
      tx.put('k', value, { lease: leaseId })
    })
  await Promise.all(Array.from({ length: 40 }, (_, at) => visit(at)))
  const { value, leaseId } = (await db.get('k'))!
  t.strictSame([value, leaseId > 0], ['20', true])
})

collectionTest(t, 'an entry that is kept beyond its function never shows an unknown lease as 0', async (t, world) => {
  const { db } = world
  await db.put('k', '0', { ttl: '1h' })
  const shown: number[] = []
  const visit = () =>
    db.transact(async tx => {
      const entry = (await tx.get('k'))!
      void world.sleep(0).then(() => shown.push(entry.leaseId))
      tx.put('k', String(Number(entry.value) + 1), { ttl: '1h' })
    })
  await Promise.all(Array.from({ length: 20 }, visit))
  t.strictSame([shown.includes(-1), shown.includes(0)], [true, false])
})
