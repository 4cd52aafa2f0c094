// `tx.increment`, and the turns of transactions that share a key which they do not read first.
import t from 'tap'
import * as v from 'valibot'
import type { Transaction } from '../../../lib/client/client.ts'
import { SimClients } from '../../helpers/sim/sim-clients.ts'

const sim = await new SimClients(8).awaitBootstrap()
const clients = await sim.clients(2)
const { db } = clients[0]!

void t.test('an increment never makes the function run again', async t => {
  for (const [name, schema] of [
    ['json', null],
    ['schema', v.number()]
  ] as const) {
    let runs = 0
    const calls = Array.from({ length: 60 }, (_, n) => {
      const { db: own } = clients[n % 2]!
      const values = schema === null ? own.sub<number>(`${name}/`, 'json') : own.sub(`${name}/`, schema)
      const book = async (tx: Transaction<number>): Promise<void> => {
        runs++
        if ((await tx.get(`order/${n}`)) === null) tx.put(`order/${n}`, 1)
        tx.increment('count')
        tx.increment('sum', n)
      }
      return values.transact(book, { timeout: '1m' })
    })
    await sim.end(Promise.all(calls))
    t.equal(runs, 60, name)
    t.match(await sim.end(db.getMany([`${name}/count`, `${name}/sum`])), [{ value: '60' }, { value: '1770' }])
  }
})

void t.test('a transaction sees its own increments', async t => {
  const values = db.sub<number>('own/', 'json')
  await sim.end(Promise.all('abcd'.split('').map(key => values.put(key, 10, { ttl: '1h' }))))
  const seen = await sim.end(
    values.transact(async tx => {
      tx.increment('a')
      const first = tx.get('a')
      tx.increment('a', 2)
      tx.put('b', 1)
      tx.increment('b', 2)
      tx.increment('c')
      tx.put('c', 7)
      tx.delete('d')
      tx.increment('d', -1)
      tx.increment('e', 5, { ttl: '1h' })
      return [(await first)!.value, ...(await tx.range({})).map(({ value }) => value)]
    })
  )
  t.same(seen, [11, 13, 3, 7, -1, 5])
  const stored = await sim.end(values.range().toArray())
  t.same(
    stored.map(({ value }) => value),
    seen.slice(1)
  )
  t.same(
    stored.filter(({ leaseId }) => leaseId !== 0).map(({ key }) => key),
    ['a', 'e']
  )
})

void t.test('a counter that was read is a conflict like any other key', async t => {
  const admit = (n: number): Promise<void> =>
    clients[n % 2]!.db.sub('seats/', v.number()).transact(async tx => {
      tx.increment('taken')
      if ((await tx.get('taken'))!.value > 5) throw new Error('full')
    })
  const outcomes = await sim.end(Promise.allSettled(Array.from({ length: 12 }, (_, n) => admit(n))))
  t.equal(outcomes.filter(({ status }) => status === 'fulfilled').length, 5)
  t.equal((await sim.end(db.get('seats/taken')))?.value, '5')
})

void t.test('an invalid increment writes nothing', async t => {
  const stock = db.sub('stock/', v.pipe(v.number(), v.minValue(0)))
  await sim.end(Promise.all([stock.put('n', 3), db.put('text', 'x')]))
  const take = (n: number): Promise<void> =>
    clients[n % 2]!.db.sub('stock/', v.pipe(v.number(), v.minValue(0))).transact(tx => {
      tx.put(`sold/${n}`, 1)
      tx.increment('n', -1)
    })
  await sim.end(Promise.allSettled(Array.from({ length: 8 }, (_, n) => take(n))))
  t.same([(await sim.end(stock.get('n')))?.value, await sim.end(stock.count({ prefix: 'sold/' }))], [0, 3])
  const bodies: ((tx: Transaction<string>) => unknown)[] = [
    tx => tx.increment('text'),
    tx => tx.increment('n', 0.5),
    tx => [tx.put('n', '01'), tx.increment('n')],
    tx => [tx.in(stock).put('n', 0), tx.in(stock).increment('n', -1)]
  ]
  for (const body of bodies) {
    await t.rejects(sim.end(db.transact(tx => [tx.put('never', ''), body(tx)])), { code: 'BAD_REQUEST' })
  }
  t.equal(await sim.end(db.get('never')), null)
})

void t.test('transactions take turns by the key that conflicted', async t => {
  const reads: Record<string, (tx: Transaction<string>, own: string) => Promise<string | undefined>> = {
    second: async (tx, own) => (await tx.get(own).then(() => tx.get('total')))?.value,
    together: async (tx, own) => (await tx.getMany([own, 'total']))[1]?.value,
    range: async (tx, own) => (await tx.range({ prefix: own }).then(() => tx.range({ prefix: 'tot' })))[0]?.value
  }
  for (const [name, read] of Object.entries(reads)) {
    const values = db.namespace(`${name}/`)
    await sim.end(values.put('total', '0'))
    const order: number[] = []
    let runs = 0
    const book = async (n: number): Promise<void> => {
      const body = async (tx: Transaction<string>): Promise<void> => {
        runs++
        tx.put('total', String(Number((await read(tx, `order/${n}/`)) ?? 0) + 1))
      }
      await values.transact(body, { timeout: '1m' })
      order.push(n)
    }
    // Each call that ends is followed by a new one, as in a worker.
    const chains = Array.from({ length: 40 }, (_, n) => book(n).then(() => book(40 + n)))
    await sim.end(Promise.all(chains))
    t.equal((await sim.end(values.get('total')))?.value, '80')
    t.ok(runs <= 4 * 80, `${name}: ${runs} runs`)
    t.ok(
      order.every((n, at) => at - n < 20),
      `${name}: no call falls behind a stream of new ones: ${order.join()}`
    )
  }
})
