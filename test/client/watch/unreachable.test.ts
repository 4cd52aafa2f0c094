// A wait without a deadline says why no node answers, and still works once one does.
import { t } from 'tap'
import { Client } from '../../../lib/client/kv-client.ts'
import { createCollection } from '../../../lib/collection/collection.ts'
import { MemoryNet } from '../../../lib/network/memory-net.ts'
import { ProcessRun } from '../../../lib/sim/world/scheduler.ts'
import { SimClients } from '../../helpers/sim/sim-clients.ts'

const waits: Readonly<Record<string, (db: Client) => Promise<unknown>>> = {
  mirror: db => db.mirror(),
  watch: db => db.watch().ready(),
  observer: db => db.election('leader').observe().next(),
  'live query': db =>
    createCollection(db, 'r/', 'json', { indexes: { n: ['n'] } })
      .by.n.live({ limit: 1 })
      .next()
}

for (const [name, wait] of Object.entries(waits)) {
  t.test(`${name}: only a client that keeps waiting warns, and only once`, async t => {
    const sim = await new SimClients(1, 1).awaitBootstrap()
    const { world, memoryNetwork, endpoints, nodes } = sim.cluster
    const warnings: string[] = []
    const connect = (host: string): Client => {
      const env = world.env(new ProcessRun(host), world.random(host))
      const net = new MemoryNet(memoryNetwork, env, host)
      return new Client({ env, net, warn: text => warnings.push(`${host}: ${text}`) }, endpoints, { timeout: '1s' })
    }
    await sim.end(wait(connect('answered')))
    nodes[0]!.crash('killed')
    const [waiting, closed] = [connect('waiting'), connect('closed')]
    const waited = Promise.all([wait(waiting), wait(waiting)])
    await sim.end(Promise.allSettled([wait(closed), closed.close()]))
    await sim.rest(10_000)
    t.equal(warnings.length, 1)
    t.match(warnings[0], /^waiting: .*wait until a node answers: .*refused/)
    nodes[0]!.start()
    await t.resolves(sim.end(waited))
  })
}
