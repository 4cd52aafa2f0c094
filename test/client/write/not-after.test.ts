// `notAfter` of calls that read before they write. It counts from the call, and not from each of its writes.
import t from 'tap'
import * as v from 'valibot'
import { type Client, op } from '../../../lib/client/client.ts'
import { createQueue } from '../../../lib/queue/queue.ts'
import { type SimClient, SimClients } from '../../helpers/sim/sim-clients.ts'

type Call = (db: Client, options: { readonly notAfter: string; readonly timeout: string }) => Promise<unknown>

const calls: Readonly<Record<string, Call>> = {
  transact: (db, options) => db.transact(async tx => tx.put('k', `${(await tx.get('k'))?.value}0`), options),
  update: (db, options) => db.update('k', value => `${value}0`, options),
  touch: (db, options) => db.touch('k', { ttl: '1h', ...options }),
  'an increment that a schema checks': (db, options) => db.sub('', v.number()).txn().then(op.add('k')).commit(options),
  'a job that waits for the time of the nodes': (db, options) =>
    createQueue(db, 'mails').add('x', { delay: '1h', ...options })
}

for (const [name, call] of Object.entries(calls)) {
  void t.test(`${name} writes until then, and not later`, async t => {
    const sim = await new SimClients(1).awaitBootstrap()
    const { db: reader } = sim.client()
    const { revision } = await sim.end(reader.put('k', '1'))
    for (const node of sim.cluster.nodes) node.crash('power')
    const late = call(sim.client().db, { notAfter: '2s', timeout: '30s' })
    late.catch(() => {})
    await sim.rest(5000)
    for (const node of sim.cluster.nodes) node.start()
    t.match(await sim.rejection(late), { code: 'TIMED_OUT', fate: 'not-applied', message: /`notAfter` had passed/ })
    t.equal((await sim.end(reader.read('k'))).revision, revision)
    await sim.end(call(reader, { notAfter: '2s', timeout: '30s' }))
    t.ok((await sim.end(reader.read('k'))).revision > revision)
  })
}

void t.test('a commit that waits for a leader is not applied after it', async t => {
  const sim = await new SimClients(1).awaitBootstrap()
  const [{ db }] = (await sim.clients(1)) as [SimClient]
  const stopNodes = (): string => {
    for (const node of sim.cluster.nodes) node.crash('power')
    return 'late'
  }
  const late = db.update('k', stopNodes, { notAfter: '2s', timeout: '30s' })
  late.catch(() => {})
  await sim.rest(5000)
  for (const node of sim.cluster.nodes) node.start()
  t.match(await sim.rejection(late), { code: 'TIMED_OUT', fate: 'not-applied' })
  t.equal(await sim.end(db.get('k')), null)
})

void t.test('a transaction that only reads has no such limit', async t => {
  const sim = await new SimClients(1).awaitBootstrap()
  const { db } = sim.client()
  t.equal(await sim.end(db.transact(tx => tx.get('k'), { notAfter: 0.001 })), null)
})

void t.test('of many callers of one record, exactly those that resolve are applied', async t => {
  const sim = await new SimClients(2).awaitBootstrap()
  const clients = await sim.clients(3)
  const add = (_: unknown, at: number) =>
    clients[at % 3]!.db.update('n', value => String(Number(value ?? 0) + 1), { notAfter: at % 2 ? '30s' : 1 + at / 4 })
  const outcomes = await sim.end(Promise.allSettled(Array.from({ length: 120 }, add)))
  const errors = outcomes.flatMap(outcome => (outcome.status === 'rejected' ? [outcome.reason] : []))
  t.strictSame(new Set(errors.map(({ code, fate }) => `${code} ${fate}`)), new Set(['TIMED_OUT not-applied']))
  t.ok(outcomes.every(({ status }, at) => at % 2 === 0 || status === 'fulfilled'))
  t.equal((await sim.end(clients[0]!.db.get('n')))?.value, String(120 - errors.length))
})
