// SIGTERM for the leader under many concurrent calls: another node takes over at once, and no call fails.
// test/sim/leader-replacement.test.ts asserts the length of the pause in virtual time.
import { t } from 'tap'
import { Load } from '../helpers/cluster/checked-load.ts'
import { RealCluster } from '../helpers/cluster/real-cluster.ts'

const rounds = 3

t.test('repeated graceful stops of the leader fail no call', async t => {
  const cluster = await RealCluster.start(t)
  const load = new Load(cluster.client())
  for (let round = 0; round < rounds; round++) {
    await load.more(200)
    const { id, term } = await cluster.leader()
    const { code } = await cluster.node(id).stop()
    t.equal(code, 0)
    const next = await cluster.leader(term)
    t.not(next.id, id)
    t.equal(next.term, term + 1, 'by one election')
    await load.more(200)
    await cluster.start(id).ready()
  }
  await load.stop()
  t.same(
    load.errors.map(({ message }) => message),
    [],
    'no call failed'
  )
  t.same(await load.audit(cluster.client()), { lost: 0, miscounted: [] })
})
