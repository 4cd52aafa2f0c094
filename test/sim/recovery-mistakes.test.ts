// One node of a cluster is recovered, and then old members start again on their old directories.
import { t } from 'tap'
import type { SimNode } from '../../lib/sim/node/sim-node.ts'
import { freshSeeds } from '../helpers/seeds.ts'
import { beginWith, copyState } from '../helpers/sim/copied-state.ts'
import { clusterOf, isReady, StartMistakes } from '../helpers/sim/start-mistakes.ts'

/** Ends all nodes, and lets the survivor begin a new cluster with its state. */
async function recover(site: StartMistakes, survivor: SimNode): Promise<void> {
  const state = await site.call(survivor, () => copyState(survivor))
  for (const each of site.nodes) each.crash('killed')
  beginWith(survivor, state)
  await site.serve(survivor)
}

for (const seed of freshSeeds(6)) {
  t.test(`a recovered node advises to stop the old members, and keeps its data: seed ${seed}`, async t => {
    const site = new StartMistakes(seed)
    const random = site.cluster.world.random('operator')
    for (const node of site.nodes) site.start(node, site.byList)
    await site.until('the cluster is ready', () => site.nodes.every(isReady))
    await site.pass(1_000)
    const survivor = site.nodes[random.below(3)]!
    const old = site.nodes.filter(node => node !== survivor).slice(random.below(2))
    await recover(site, survivor)
    const hasList = seed % 2 === 0
    const options = hasList ? site.byList : { join: old.map(({ parts }) => parts.address) }
    await site.serve(survivor, options)
    await site.call(survivor, db => db.put('key', 'since the recovery'))

    const advice = /^n\d was recovered or restored from cluster \w+, which still runs at .*: stop all old members/
    const hasRefused = (): boolean => advice.test(survivor.exitReason?.message ?? '')
    for (const node of old) site.start(node, site.byList)
    await site.until(
      'the node reports them',
      hasList ? () => site.warnings.some(line => advice.test(line)) : hasRefused
    )
    site.start(survivor, options)
    await site.until('the node refuses to restart', hasRefused)
    for (const node of old) t.equal(node.exitReason, null, 'only an operator stops an old member')

    for (const node of old) node.crash('killed')
    await site.serve(survivor, options)
    t.match(await site.call(survivor, db => db.get('key')), { value: 'since the recovery' })
  })
}

t.test('a node that was not restored does not advise a restore beside an empty one', async t => {
  const site = new StartMistakes(1, 2)
  for (const node of site.nodes) site.start(node, site.byList)
  await site.until('a founder has its cluster', () => site.nodes.some(clusterOf))
  const [first, other] = [site.nodes.find(clusterOf)!, site.nodes.find(node => !clusterOf(node))!]
  site.wipe(other)
  site.start(other, site.byList)
  await site.until('the refusal', () => site.warnings.some(line => line.includes('this address belongs to')))
  t.strictSame(first.supervisor!.readiness().reasons, ['no leader is known'])
})
