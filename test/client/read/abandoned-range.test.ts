// A range that its caller has dropped is freed, and one that is only slow is not.
import { getEventListeners } from 'node:events'
import { t } from 'tap'
import { createCollection } from '../../../lib/collection/collection.ts'
import { countReachable } from '../../helpers/collect-garbage.ts'
import { SimClients } from '../../helpers/sim/sim-clients.ts'
import { until } from '../../helpers/time/awaited.ts'
import { upTo } from '../contention/crowd.ts'

t.test('a collection of garbage ends only the ranges that nobody can read any more', async t => {
  const sim = await new SimClients(1, 1).awaitBootstrap()
  const { db } = sim.client()
  const { env, requests } = db.internals.session.context
  // The simulator's check of accounts would keep each range alive.
  Object.assign(env, { audit: undefined })
  await sim.end(Promise.all(upTo(20).map(at => db.put(`key ${at}`, 'x'.repeat(100_000)))))
  const { signal } = new AbortController()
  const abandon = async (options: { readonly signal?: AbortSignal }): Promise<WeakRef<object>> => {
    const range = db.range(options)
    await range.next()
    return new WeakRef(range)
  }
  const abandoned = await sim.end(Promise.all([abandon({}), abandon({ signal })]))
  const slow = db.range({ timeout: '2s' })
  await sim.end(slow.next())
  await sim.rest(6_000)
  const awaited = db.range().toArray()

  t.equal(await countReachable(abandoned), 0)
  t.equal((await sim.end(awaited)).length, 20)
  await until('the end of the abandoned requests', () => [...requests.open].length < 2)
  t.ok([...requests.open][0]?.connection, 'the slow range stays open at its node, which keeps its revision')
  t.equal((await sim.end(slow.toArray())).length, 19)
  // Without the accounts of the client, any scan that is open at the node fails this check.
  await t.resolves(sim.cluster.checkAccountsSettled())
  t.strictSame(getEventListeners(signal, 'abort'), [])
})

t.test('a signal does not keep an idle range of an index alive, but still ends it', async t => {
  const sim = await new SimClients(1, 1).awaitBootstrap()
  const records = createCollection(sim.client().db, 'records/', 'json', { indexes: { rank: ['rank'] } })
  await sim.end(Promise.all(upTo(1_001).map(rank => records.put(`${rank}`, { rank }))))
  const aborting = new AbortController()
  const range = records.by.rank.range({ signal: aborting.signal })
  await sim.end(range.next())
  t.strictSame(getEventListeners(aborting.signal, 'abort'), [])
  aborting.abort()
  t.equal(await sim.rejection(range.next()), aborting.signal.reason)
})
