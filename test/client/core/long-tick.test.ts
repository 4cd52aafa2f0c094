// The time limits of a call count from that call, however long the application has blocked the event loop before it.
import { t } from 'tap'
import type { Client } from '../../../lib/client/client.ts'
import { wheelTickMs } from '../../../lib/client/core/timer-wheel.ts'
import { createCollection } from '../../../lib/collection/collection.ts'
import { createQueue } from '../../../lib/queue/queue.ts'
import { type SimClient, SimClients } from '../../helpers/sim/sim-clients.ts'
import { VirtualCpu } from '../../tools/scoreboard/testbed/cpu.ts'

const timeout = 1_000
const blockedMs = 1_100

/** Returns a client that has a session, and a function that makes a call at the end of a long tick. */
async function start() {
  const sim = await new SimClients(1, 1).awaitBootstrap()
  const [{ db, processRun, name }] = (await sim.clients(1)) as [SimClient]
  await sim.end(db.put('key', '0'))
  const cpu = new VirtualCpu(sim.cluster.world)
  const afterLongTick = <T>(call: () => Promise<T>): Promise<T> =>
    new Promise(resolve => {
      sim.cluster.world.after(1, processRun, () => {
        db.get('other').catch(() => {})
        cpu.spend(blockedMs)
        resolve(call())
      })
    })
  return { sim, db, name, afterLongTick }
}

/** Each prepares a call before the long tick. */
const kinds: Readonly<Record<string, (db: Client) => Promise<() => Promise<unknown>> | (() => Promise<unknown>)>> = {
  get: db => () => db.get('key', { timeout }),
  put: db => () => db.put('key', '1', { timeout }),
  'put with notAfter': db => () => db.put('key', '1', { notAfter: timeout }),
  range: db => () => db.range({ timeout }).toArray(),
  transact: db => () => db.transact(async tx => tx.put('key', `${(await tx.get('key'))?.value}+`), { timeout }),
  update: db => () => db.update('key', () => '1', { timeout }),
  lease: db => () => db.lease({ ttl: '1m', timeout }),
  lock: db => () => db.lock('lock', { wait: timeout }),
  'the release of a lock': async db => {
    const lock = await db.lock('lock')
    return () => lock.release({ timeout })
  },
  'the readiness of a collection': db => () =>
    createCollection(db, 'users/', 'json', { indexes: { name: ['name'] } }).ready({ timeout }),
  'a query': async db => {
    const users = createCollection(db, 'users/', 'json', { indexes: { name: ['name'] } })
    await users.ready()
    return () => users.by.name.count({ timeout })
  },
  'the replacement of a job': db => () => createQueue(db, 'mail').add(0, { id: 'a', replace: true, timeout })
}

for (const [kind, prepare] of Object.entries(kinds)) {
  void t.test(`${kind}: a call at the end of a tick that has outlasted its timeout succeeds`, async t => {
    const { sim, db, afterLongTick } = await start()
    const call = await sim.end(Promise.resolve(prepare(db)))
    await t.resolves(sim.end(afterLongTick(call)))
  })
}

t.test('such a call gets no more than its timeout either', async t => {
  const { sim, db, name, afterLongTick } = await start()
  sim.cluster.links.cut([name], [sim.cluster.leader!.id])
  const began = sim.now
  t.match(await sim.rejection(afterLongTick(() => db.put('key', '1', { timeout }))), { code: 'TIMED_OUT' })
  const tookMs = sim.now - began - blockedMs
  t.ok(tookMs >= timeout && tookMs <= timeout + 2 * wheelTickMs, `${tookMs} ms`)
})
