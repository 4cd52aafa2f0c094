// The failover times of docs/internals/simulator.md in virtual time, as a client that writes continuously sees them.
import { t } from 'tap'
import type { SimNode } from '../../lib/sim/node/sim-node.ts'
import { SimClients } from '../helpers/sim/sim-clients.ts'

interface Failure {
  readonly pauseMsMax: number
  readonly cause: (leader: SimNode, nodes: readonly SimNode[]) => void
}

const seeds = Number(process.env['FAILOVER_SEEDS'] ?? 8)
const callers = 4

const failures: Readonly<Record<string, Failure>> = {
  'the process of the leader is killed': { pauseMsMax: 200, cause: leader => leader.crash('killed') },
  'the leader loses power': { pauseMsMax: 2_000, cause: leader => leader.crash('power') },
  'the leader freezes': { pauseMsMax: 2_000, cause: leader => leader.stall(60_000) },
  'all nodes are killed and start again': {
    pauseMsMax: 2_000,
    cause: (_, nodes) => {
      for (const node of nodes) node.crash('killed')
      for (const node of nodes) node.start()
    }
  }
}

for (const [name, { pauseMsMax, cause }] of Object.entries(failures)) {
  t.test(`writes pause for at most ${pauseMsMax} ms, and none fails, when ${name}`, async t => {
    for (let seed = 1; seed <= seeds; seed++) {
      const { pauseMs, acknowledged, stored } = await writeThrough(cause, seed)
      t.ok(pauseMs <= pauseMsMax, `seed ${seed}: ${Math.round(pauseMs)} ms`)
      t.equal(stored, acknowledged, 'each write is applied once')
    }
  })
}

/** Increments a counter before, during and after the failure. The pause is the longest time that a call has taken. */
async function writeThrough(cause: Failure['cause'], seed: number) {
  const world = await new SimClients(seed).awaitBootstrap()
  const { db } = (await world.clients(1))[0]!
  let [acknowledged, pauseMs] = [0, 0]
  const write = async (): Promise<void> => {
    for (let call = 0; call < 40; call++) {
      const calledAt = world.now
      await db.increment('counter', 1)
      pauseMs = Math.max(pauseMs, world.now - calledAt)
      acknowledged++
    }
  }
  const writing = Promise.all(Array.from({ length: callers }, write))
  await world.cluster.runAsync(1_000, () => acknowledged >= 40 + seed)
  cause(world.cluster.leader!, world.cluster.nodes)
  await world.end(writing)
  return { pauseMs, acknowledged, stored: Number((await world.end(db.get('counter')))?.value) }
}
