// `kill -9` for the leader and for all nodes under many concurrent calls: no acknowledged write is lost or applied
// twice. test/sim/failover.test.ts asserts the length of the pauses in virtual time.
import { type Test, t } from 'tap'
import { Load } from '../helpers/cluster/checked-load.ts'
import { RealCluster } from '../helpers/cluster/real-cluster.ts'

const rounds = 5
const keysCount = 100_000

t.test('no acknowledged write is lost when the leader is killed repeatedly, and then all nodes at once', async t => {
  const cluster = await RealCluster.start(t)
  await needsFollower(t, cluster)
  const db = cluster.client()
  const load = new Load(db)
  const lags: number[] = []
  for (let round = 0; round < rounds; round++) {
    await load.more(200)
    const { id, term } = await cluster.leader()
    await cluster.node(id).kill()
    await cluster.leader(term)
    await load.more(200)
    await cluster.start(id).ready()
    const { appliedIndex, commitIndex } = await cluster.status(id)
    lags.push(commitIndex - appliedIndex)
  }
  // Under load a healthy follower is some records behind; one that was still replaying its log was thousands behind.
  t.ok(Math.max(...lags) < 1_000, 'who says that it is ready has applied what was committed')
  t.comment(`${load.acknowledged} writes acknowledged, ${load.puts.size} of them new keys`)

  await load.fill(keysCount)
  await cluster.killAll()
  await cluster.startAll()
  await load.more(200)
  await load.stop()

  t.strictSame(
    load.errors.map(({ message }) => message),
    [],
    'every call was acknowledged'
  )
  for (const id of cluster.ids) {
    t.strictSame(await load.audit(cluster.clientOf(id)), { lost: 0, miscounted: [] }, `as read through ${id}`)
  }
  for (const id of cluster.ids) t.equal(cluster.node(id).err, '')
})

/** A write needs a follower. Kills cannot show that, because the followers still receive what a killed leader sent. */
async function needsFollower(t: Test, cluster: RealCluster): Promise<void> {
  const { id } = await cluster.leader()
  const db = cluster.clientOf(id)
  await db.put('majority', 'running')
  const followers = cluster.ids.filter(other => other !== id).map(other => cluster.node(other))
  for (const node of followers) node.signal('SIGSTOP')
  await t.rejects(db.put('majority', 'paused', { timeout: 500 }), { code: 'TIMED_OUT' }, 'no result without them')
  for (const node of followers) node.signal('SIGCONT')
}
