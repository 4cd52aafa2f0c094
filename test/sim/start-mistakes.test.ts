// Nodes that were tried alone or copied are started together, and strangers take over the addresses of old members.
import assert from 'node:assert/strict'
import { t } from 'tap'
import type { Random } from '../../lib/base/random.ts'
import type { SimNode } from '../../lib/sim/node/sim-node.ts'
import { freshSeeds } from '../helpers/seeds.ts'
import { clusterOf, isReady, StartMistakes } from '../helpers/sim/start-mistakes.ts'

const pick = <T>(random: Random, from: readonly T[]): T => from[random.below(from.length)]!

const ownerAt = async (site: StartMistakes, node: SimNode) => (await site.call(node, db => db.get('owner')))?.value

/** Stalls the node or cuts it off for a while. */
function silence({ cluster, nodes }: StartMistakes, random: Random, node: SimNode): void {
  const ms = random.below(12_000)
  if (random.chance(0.5)) return node.stall(ms)
  const others = nodes.filter(other => other !== node).flatMap(other => [other.host, other.clientHost])
  cluster.world.after(ms, null, cluster.links.cut([node.host, node.clientHost], others))
}

/** Ends with one cluster of all machines, after the operator has followed the advice of each refusal. */
async function startTogether(site: StartMistakes, random: Random): Promise<void> {
  const { nodes } = site
  const kinds = pick(random, [['blank'], ['blank', 'new'], ['blank', 'data'], ['blank', 'data', 'new'], ['data']])
  const histories = new Map(nodes.map(node => [node, pick(random, kinds)]))
  for (const [node, history] of histories) if (history !== 'new') await site.tryAlone(node, history === 'data')
  const options = pick(random, [site.byList, site.byDns])
  site.checkInvariant = () =>
    assert(new Set(nodes.flatMap(node => clusterOf(node) ?? [])).size <= 1, 'two clusters serve')
  for (const node of nodes) {
    site.start(node, options)
    await site.pass(random.below(pick(random, [1, 300, 3_300, 8_000])))
    // A node with data does not wait for a silent rival, and one that a new node has joined does not ask again.
    if (!kinds.includes('data') && random.chance(0.5)) silence(site, random, node)
    if (!kinds.includes('new') && random.chance(0.3)) site.start(node, options)
  }
  await site.pass(12_000)
  await site.until('each node serves or has refused', () => nodes.every(node => isReady(node) || node.exitReason))
  const refused = nodes.filter(node => node.exitReason !== null)
  for (const { exitReason } of refused)
    assert.match(exitReason!.message, /to join that cluster, start n\d with an empty/)
  // The stronger node may have been restarted after the weaker one had seen it, so both can have refused.
  if (refused.length === nodes.length) await site.serve(refused.pop()!, options)
  site.checkInvariant = () => {}
  for (const node of refused) {
    await site.serve(node)
    assert.equal(await ownerAt(site, node), histories.get(node) === 'data' ? node.id : undefined)
    site.wipe(node)
    await site.serve(node, options)
  }
  assert.equal(new Set(nodes.map(clusterOf)).size, 1)
}

/** Removes members, starts unrelated nodes at their addresses, and disturbs the rest, whose options still name them. */
async function meetStrangers(site: StartMistakes, random: Random): Promise<void> {
  // The leader stays, because it may be the only voter.
  await site.until('a node leads', () => site.cluster.leader !== null)
  const members = [...new Set([site.cluster.leader!, ...site.nodes])]
  const strangers = members.splice(1 + random.below(members.length - 1))
  await site.call(members[0]!, db => db.put('owner', 'members'))
  for (const node of strangers) {
    await site.call(members[0]!, db => db.cluster.removeMember(node.id))
    await site.pass(2_000)
    site.wipe(node)
    await site.serve(node)
  }
  const old = new Map(strangers.map(({ id, parts }) => [id, parts.address]))
  const options = pick(random, [site.byList, site.byDns, { cluster: old }, { join: [...old.values()] }])
  site.checkInvariant = () => assert.ifError(members.find(node => node.exitReason !== null)?.exitReason)
  for (const node of members) {
    site.start(node, options)
    if (random.chance(0.5)) silence(site, random, pick(random, members))
    await site.pass(random.below(5_000))
  }
  await site.pass(12_000)
  await site.until('the members are ready', () => members.every(isReady))
  await site.until('the members warn', () => members.every(node => node.supervisor!.otherClusters.length > 0))
  assert.equal(await ownerAt(site, members[0]!), 'members')
}

/** Starts copies of one directory, each of which names all machines. */
async function startCopies(site: StartMistakes, random: Random): Promise<void> {
  const { nodes } = site
  await site.tryAlone(nodes[0]!, random.chance(0.5))
  for (const copy of nodes.slice(1)) copy.disk.copyFrom(nodes[0]!.disk)
  site.checkInvariant = () => assert(nodes.filter(clusterOf).length <= 1, 'two copies serve')
  for (const node of nodes) {
    site.start(node, { id: 'n1', join: nodes.map(({ parts }) => parts.address) })
    await site.pass(random.below(pick(random, [1, 3_300, 8_000])))
  }
  const hasRefused = (node: SimNode): boolean => /on a copy of this data directory/.test(node.exitReason?.message ?? '')
  await site.until(
    'one copy is left',
    () => nodes.some(isReady) && nodes.every(node => isReady(node) || hasRefused(node))
  )
}

for (const seed of freshSeeds(12)) {
  t.test(`one cluster serves, no data is lost, and no stranger ends a member: seed ${seed}`, async t => {
    for (const steps of [[startTogether, meetStrangers], [startCopies]]) {
      const site = new StartMistakes(seed, 2 + (seed % 4), seed % 3 === 0 ? 80 : 1)
      for (const step of steps) await t.resolves(step(site, site.cluster.world.random(step.name)), step.name)
    }
  })
}
