// The remaining time of leases when all nodes of a real cluster restart repeatedly.
import { setTimeout as sleep } from 'node:timers/promises'
import { t } from 'tap'
import { RealCluster } from '../helpers/cluster/real-cluster.ts'

t.test('a lease ends after its ttl, however often all nodes restart', async t => {
  const cluster = await RealCluster.start(t, { size: 1 })
  const [ttl, runMs, restarts] = [5_000, 2_500, 5]
  await cluster.client().put('k', 'v', { ttl })
  t.ok(await cluster.client().get('k'))
  for (let run = 0; run < restarts; run++) {
    await sleep(runMs)
    await cluster.killAll()
    await cluster.startAll()
  }
  t.equal(await cluster.client().get('k'), null, `after ${restarts * runMs} ms with a leader`)
})
