// A leader that its clients still reach, but that is cut off from the other nodes: every call
// continues at the next leader.
import { t } from 'tap'
import type { Client } from '../../../lib/client/kv-client.ts'
import { type SimClient, SimClients } from '../../helpers/sim/sim-clients.ts'

/** Longest time of an election, and of a client that has to find the next leader. */
const failoverMsMax = 2_000

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = []
  for await (const item of items) found.push(item)
  return found
}

function isolateLeader({ cluster: { nodes, links, leader } }: SimClients): void {
  const others = nodes.filter(({ id }) => id !== leader!.id).map(({ id }) => id)
  links.cut([leader!.id], others)
  links.cut(others, [leader!.id])
}

const calls: Readonly<Record<string, (db: Client, operationId: string) => Promise<unknown>>> = {
  put: db => db.put('k', 'w'),
  get: db => db.get('k'),
  'get with several keys': db => db.getMany(['k', 'k/1', 'absent']),
  'get at a revision': db => db.get('k', { atRevision: 2 }),
  read: db => db.read('k'),
  range: db => all(db.range({ prefix: 'k' })),
  count: db => db.count({ prefix: 'k' }),
  history: db => all(db.history('k')),
  members: db => db.cluster.members(),
  leases: db => all(db.leases.list()),
  quotas: db => db.quotas.list(),
  resolve: (db, operationId) => db.resolve(operationId),
  lock: async db => (await db.lock('free', { ttl: 10_000, wait: 5_000 })).release(),
  'session read': db => db.get('k', { consistency: 'session' }),
  'stale read': db => db.get('k', { consistency: 'stale' }),
  'begin of a watch': async db => {
    const watch = db.watch({ prefix: 'k' })
    await watch.ready()
    await watch.return?.()
  },
  'watch with the current entries': async db => {
    for await (const { synced } of db.watch({ prefix: 'k', initial: true })) if (synced) return
  }
}

void t.test('watches and waits for a lock continue at the next leader', async t => {
  for (let seed = 1; seed <= 3; seed++) {
    const sim = await new SimClients(seed).awaitBootstrap()
    const [{ db }, { db: other }] = (await sim.clients(2)) as [SimClient, SimClient]
    const held = await sim.end(other.lock('held', { ttl: 10_000 }))
    const watch = db.watch({ prefix: 'k' })
    const waiting = db.lock('held', { ttl: 10_000, wait: 10_000 })
    await sim.end(watch.ready())
    await sim.rest(500)
    const isolatedAt = sim.now
    isolateLeader(sim)
    await sim.end(Promise.all([other.put('k', 'v'), watch.next(), held.release(), waiting]))
    t.ok(sim.now - isolatedAt < failoverMsMax, `seed ${seed}: ${sim.now - isolatedAt} ms`)
    await sim.end(Promise.all([db.close(), other.close()]))
  }
})

void t.test('without a leader, each call names the reason', async t => {
  const sim = await new SimClients(5).awaitBootstrap()
  const [{ db }] = (await sim.clients(1)) as [SimClient]
  const ids = sim.cluster.nodes.map(({ id }) => id)
  sim.cluster.links.cut(ids, ids)
  await sim.rest(3_000)
  const reads = ['get', 'get with several keys', 'range', 'count', 'history', 'members', 'leases']
  const errors = await sim.end(Promise.allSettled(reads.map(name => calls[name]!(db, ''))))
  for (const [at, error] of errors.entries()) {
    const reason = { code: 'TIMED_OUT', fate: 'not-applied', message: /^the read timed out \(.* knows no leader\)$/ }
    t.match(error, { reason }, reads[at]!)
  }
  const change = await sim.rejection(db.cluster.removeMember('n3'))
  t.match(change, { code: 'TIMED_OUT', message: /knows no leader/ })
  await sim.end(db.close())
})

for (const [name, call] of Object.entries(calls)) {
  void t.test(`${name}: continues at the next leader`, async t => {
    for (let seed = 1; seed <= 3; seed++) {
      const sim = await new SimClients(seed).awaitBootstrap()
      const [{ db }] = (await sim.clients(1)) as [SimClient]
      for (const key of ['k', 'k/1', 'k/2']) await sim.end(db.put(key, 'v'))
      isolateLeader(sim)
      const calledAt = sim.now
      await sim.end(call(db, `${'0'.repeat(36)}-1`))
      t.ok(sim.now - calledAt < failoverMsMax, `seed ${seed}: ${sim.now - calledAt} ms`)
      await sim.end(db.close())
    }
  })
}
