// A consumer whose next event no node has any more fails with COMPACTED, and does not search for ever.
import { t } from 'tap'
import { freshSeeds } from '../helpers/seeds.ts'
import { SavingCluster } from '../helpers/sim/saving-cluster.ts'

/** A cluster that has published so many events of 1 MB, of which a node keeps 16 MiB in memory and 1 MiB on disk. */
async function published(count: number): Promise<SavingCluster> {
  const event = 'e'.repeat(1_000_000)
  const scene = new SavingCluster(freshSeeds(1)[0]!, SavingCluster.voters(3), () => ({
    apply: (_, { publish }) => publish(event),
    query: () => null,
    save: () => null,
    load() {}
  }))
  for (let at = 0; at < count; at++) await scene.propose(null)
  await scene.pass(4_000)
  return scene
}

t.test('the iteration ends with COMPACTED, also while a node is down', async t => {
  const scene = await published(20)
  const begun = scene.now
  await t.rejects(scene.end(scene.client.events({ after: 1 }).next()), { code: 'COMPACTED' })
  t.ok(scene.now - begun < 1_000)
  scene.follower.crash('killed')
  await t.rejects(scene.end(scene.client.events({ after: 1 }).next()), { code: 'COMPACTED' })
})

t.test('the iteration continues at the only node that still has the event', async t => {
  const scene = await published(4)
  const keeper = scene.follower
  for (const node of scene.cluster.nodes) if (node !== keeper) await scene.restart(node)
  const { value } = await scene.end(scene.client.events({ after: 1 }).next())
  t.equal(value?.index, 2)
})
