// What a read cannot return as it is stored is never written back in its altered form.
import { readFileSync } from 'node:fs'
import { deserialize, serialize } from 'node:v8'
import { t } from 'tap'
import { type Entry, op, type Transaction } from '../../../lib/client/client.ts'
import { createCollection } from '../../../lib/collection/collection.ts'
import { createQueue } from '../../../lib/queue/queue.ts'
import { receiptKey } from '../../../lib/undo/writes/receipt.ts'
import { collectionTest, errorOf } from '../../helpers/sim/sim-collections.ts'

collectionTest(t, 'a rounded integer moves neither to another key nor into a job', async (t, { db }) => {
  const users = createCollection(db, 'u/', 'json', { indexes: { team: ['team'] }, unique: { name: ['name'] } })
  const mails = createQueue(db, 'mails')
  await users.ready()
  await db.put('u/k', '{"team":1,"name":"ada","id":1234567890123456789}')
  const reads: ((tx: Transaction<unknown>) => Promise<Entry<unknown> | null | undefined>)[] = [
    tx => tx.get('k'),
    async tx => (await tx.range({ prefix: '' }))[0],
    async tx => (await tx.in(users.by.team).range({ where: { team: 1 } }))[0],
    tx => tx.in(users.by.name).get({ name: 'ada' })
  ]
  const refusal = { code: 'BAD_REQUEST', message: 'rounds an integer' }
  for (const read of reads) {
    t.match(await errorOf(users.transact(async tx => tx.put('copy', [(await read(tx))!.value]))), refusal)
    t.match(await errorOf(users.transact(async tx => tx.in(mails).add((await read(tx))!.value))), refusal)
    await t.resolves(users.transact(async tx => tx.in(mails).add([2 ** 60, (await read(tx))!.key])))
  }
})

collectionTest(t, 'a text client reads the binary values of reserved keys, but writes none back', async (t, { db }) => {
  const watch = db.watch()
  await db.put('text', '')
  await db.internals.raw.put(receiptKey, Uint8Array.of(0xff))
  t.equal((await db.range().toArray()).length, 2)
  await watch.next()
  t.match(await watch.next(), { value: { changes: [{ entry: { key: receiptKey } }] } })
  const refusal = { code: 'BAD_REQUEST', message: 'not UTF-8' }
  t.match(await errorOf(db.update(receiptKey, text => text!)), refusal)
  t.match(await errorOf(db.transact(async tx => tx.put(receiptKey, (await tx.get(receiptKey))!.value))), refusal)
  await t.resolves(db.update('text', () => '\ufffd'))
})

collectionTest(t, 'a text client does not damage jobs by copying their namespace', async (t, { db }) => {
  const [source, target] = [db.namespace('old/'), db.namespace('new/')]
  await createQueue(source, 'mails', 'bytes').add(Uint8Array.of(0xff))
  const { key, value } = (await source.range().toArray()).find(entry => entry.value.includes('\ufffd'))!
  const refusal = { code: 'BAD_REQUEST', message: "not UTF-8: read them with the encoding 'bytes'" }
  t.match(await errorOf(target.put(key, value)), refusal)
  t.match(await errorOf(target.put(key, value, { ifAbsent: true })), refusal)
  t.match(await errorOf(target.txn().then(op.put(key, value)).commit()), refusal)
  t.match(await errorOf(target.transact(tx => tx.put(key, value))), refusal)
  t.equal(await target.count(), 0)
  await t.resolves((await target.election('speaker').campaign('\ufffd')).release())
})

collectionTest(t, 'a dependant with bytes that are not UTF-8 is not left behind silently', async (t, { db }) => {
  const users = createCollection(db, 'u/', 'json')
  const notes = createCollection(db, 'n/', 'json', { indexes: { user: ['user'] } })
  await Promise.all([notes.ready(), users.put('ada', {})])
  await db.sub('n/', 'bytes').put('1', Buffer.from('{"user":"ada","text":"é"}', 'latin1'))
  t.match(await errorOf(users.deleteWith('ada', [notes.by.user.matching({ user: 'ada' })])), { message: "'bytes'" })
  t.equal(await db.count(), 2)
})

collectionTest(t, 'the encoding in the manual keeps dates, maps, sets and bigints', async (t, { db }) => {
  const page = readFileSync(new URL('../../../docs/core/keys.md', import.meta.url), 'utf8')
  t.match(page, "db.sub<Cart>('carts/', { encode: serialize, decode: deserialize })")
  const cart = { since: new Date(5), items: new Map([['tea', 2n ** 70n]]), coupons: new Set(['spring']) }
  const carts = db.sub<typeof cart>('carts/', { encode: serialize, decode: deserialize })
  t.match(await errorOf(db.sub('carts/', 'json').put('ada', cart)), { message: /Map .* custom encoding/ })
  await carts.put('ada', cart)
  await carts.update('ada', stored => stored!)
  t.strictSame((await carts.get('ada'))!.value, cart)
})
