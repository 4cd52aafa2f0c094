// A key with a ttl expires after that time, whatever happens to the other keys of its transaction.
import t from 'tap'
import { cmp, op } from '../../../lib/client/client.ts'
import { hasTtl, separateTtls } from '../../../lib/client/write/separate-ttls.ts'
import { commandBytesMax } from '../../../lib/client/write/write-batch.ts'
import { type PutCommand, ttlMsMax } from '../../../lib/protocol/kv/commands.ts'
import { SimClients } from '../../helpers/sim/sim-clients.ts'

function separated(ttls: readonly number[]): number[] {
  const bytes = new Uint8Array(0)
  const put = { op: 'put', key: bytes, value: bytes, ifRevision: null, previous: false } as const
  const [txn] = separateTtls({ op: 'txn', compares: [], onTrue: ttls.map(ttlMs => ({ ...put, ttlMs })), onFalse: [] })
  return txn.onTrue.map(each => (each as PutCommand).ttlMs!)
}

void t.test('equal ttls become longer by as little as possible', async t => {
  t.strictSame(separated([3000, 0, 3000, 3001, 0, 3000]), [3000, 0, 3002, 3001, 0, 3003])
  t.strictSame(separated([1099, 1099]), [1099, 1101])
  t.strictSame(separated([ttlMsMax, ttlMsMax]), [ttlMsMax, ttlMsMax])
  t.ok(separated(Array(991).fill(1000)).every(ms => hasTtl(ms, 1000)))
  t.strictSame([hasTtl(2000, 1000), hasTtl(999, 1000), hasTtl(2001, 1000), hasTtl(1502, 1501)], Array(4).fill(false))
})

void t.test('touching a key prolongs only the keys that were joined to its lease', async t => {
  const sim = await new SimClients(61).awaitBootstrap()
  const { db } = sim.client()
  await sim.end(
    db.transact(tx => {
      tx.put('code', '', { ttl: '3s' })
      tx.put('session', '', { ttl: '3s' })
      tx.increment('attempts', 1, { ttl: '3s' })
    })
  )
  const session = (await sim.end(db.get('session')))!
  await sim.end(db.put('cart', '', { lease: session.leaseId }))
  for (let request = 0; request < 8; request++) {
    await sim.rest(500)
    await sim.end(db.touch('session', { ttl: '3s' }))
  }
  const entries = await sim.end(db.get(['code', 'attempts', 'session', 'cart']))
  t.strictSame(
    entries.map(entry => entry?.version),
    [undefined, undefined, 1, 1]
  )
})

void t.test('the branch for a failed comparison has separate leases too', async t => {
  const sim = await new SimClients(62).awaitBootstrap()
  const { db } = sim.client()
  const puts = ['a', 'b'].map(key => op.put(key, '', { ttl: '1h' }))
  await sim.end(
    db
      .txn()
      .if(cmp('a').value.eq('x'))
      .then(op.get('a'))
      .else(...puts)
      .commit()
  )
  const [a, b] = await sim.end(db.get(['a', 'b']))
  t.not(a!.leaseId, b!.leaseId)
})

void t.test('no transaction runs out of lease ids, also not beside the other writes of its tick', async t => {
  const sim = await new SimClients(63).awaitBootstrap()
  const { db } = sim.client()
  const write = (prefix: string, count: number): Promise<unknown> => {
    const puts = Array.from({ length: count }, (_, at) => op.put(prefix + at.toString(36), '', { ttl: '1m' }))
    return db
      .txn()
      .then(...puts)
      .commit()
  }
  const leaseCount = async (prefix: string): Promise<number> => {
    const ids = new Set<number>()
    for await (const { leaseId } of db.range({ prefix })) ids.add(leaseId)
    return ids.size
  }
  const single = (at: number): Promise<unknown> => db.put(`p${at}`, '', { ttl: '1m' })
  await sim.end(
    Promise.all([write('a', 3990), ...Array.from({ length: 120 }, (_, at) => single(at)), write('b', 5000)])
  )
  await sim.end(Promise.all([write('c', 2100), write('d', 2100)]))
  t.strictSame(await sim.end(Promise.all(['a', 'b', 'c', 'd', 'p'].map(leaseCount))), [3990, 4000, 2100, 2100, 120])
})

void t.test('a transaction of the largest size is sent, although its longer ttls would take more bytes', async t => {
  const sim = await new SimClients(64).awaitBootstrap()
  const { db } = sim.client()
  const write = (ttl: number, bytes: number): Promise<unknown> =>
    db
      .txn()
      .then(op.put('a', 'x'.repeat(1_000_000), { ttl }), op.put('b', 'x'.repeat(bytes - 1_000_000), { ttl }))
      .commit()
  const isSent = (ttl: number, bytes: number): Promise<boolean> =>
    sim.end(
      write(ttl, bytes).then(
        () => true,
        () => false
      )
    )
  let bytes = commandBytesMax
  while (bytes > commandBytesMax - 100 && !(await isSent(60_000, bytes))) bytes--
  t.ok(await isSent(0xffff, bytes))
})

void t.test('touch shortens a lengthened ttl', async t => {
  const sim = await new SimClients(65).awaitBootstrap()
  const { db } = sim.client()
  await sim.end(db.transact(tx => ['a', 'b'].forEach(key => tx.put(key, '', { ttl: '5s' }))))
  await sim.end(db.touch('b', { ttl: '1s' }))
  await sim.rest(2500)
  t.match(await sim.end(db.get(['a', 'b'])), [{ key: 'a' }, null])
})
