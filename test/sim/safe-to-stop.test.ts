// If `stretto status` says that the cluster survives a failure, or `stretto wait-ready` passes, any one voter may stop.
//
// Each run draws changes of members, lost disks, full disks, and the options with which nodes return. `FC_RUNS` sets
// the number of runs.
import assert from 'node:assert/strict'
import { t } from 'tap'
import type { SimNode } from '../../lib/sim/node/sim-node.ts'
import { freshSeeds } from '../helpers/seeds.ts'
import { OperatedCluster, stateBytes } from '../helpers/sim/operated-cluster.ts'
import { isReady } from '../helpers/sim/start-mistakes.ts'
import { commandsAt, statusOf } from '../helpers/sim/status-commands.ts'

const settleMs = 15_000
const terms = { timeout: 3_000 }

const events: Readonly<Record<string, (site: OperatedCluster, node: SimNode) => unknown>> = {
  'is promoted': (site, { id }) => site.attempt(db => db.cluster.promote(id, terms)),
  'is removed': (site, { id }) => site.attempt(db => db.cluster.removeMember(id, terms)),
  dies: (_, node) => node.crash('power'),
  restarts: (site, node) => site.start(node, node.parts.options),
  'loses its disk': (site, node) => site.replaceDisk(node),
  'returns empty with --learner': (site, node) => site.replaceDisk(node, site.joining(node, true)),
  'returns empty with --join': (site, node) => site.replaceDisk(node, site.joining(node, false)),
  'returns empty with --cluster': (site, node) => site.replaceDisk(node, site.byList),
  'returns empty without options': (site, node) => site.replaceDisk(node, {}),
  'returns without space for a snapshot': (site, node) => site.returnWithoutSpace(node),
  'returns empty without space for a snapshot': (site, node) => {
    node.disk.settings.spareBytes = stateBytes / 2
    return site.replaceDisk(node)
  },
  'has a full disk': (_, node) => Object.assign(node.disk.settings, { full: true, space: 'none' })
}

const eventNames = Object.keys(events)

/** Returns what tells the operator that a voter may stop. */
async function assurancesOf(site: OperatedCluster, members: readonly SimNode[]): Promise<string[]> {
  const assurances: string[] = []
  for (const asked of [...members.map(node => [node]), site.nodes, site.nodes.toReversed()]) {
    const commands = commandsAt(site.nodes, asked)
    const at = asked.map(({ id }) => id).join()
    const verdict = await commands.status()
    if (/survives \d+ failure/.test(verdict)) assurances.push(`status at ${at} says '${verdict}'`)
    if ((await commands.waitReady()) === null) assurances.push(`wait-ready at ${at} passes`)
  }
  return assurances
}

/** Stops a voter if a command allows that, and requires a write to succeed. Resolves with whether it has done so. */
async function stopIfAllowed(site: OperatedCluster, steps: readonly string[]): Promise<boolean> {
  // Once all disks are lost, the nodes can found another cluster, and the commands then judge that one.
  const ids = site.nodes.flatMap(node => statusOf(node)?.clusterId ?? [])
  const clusterId = ids.length === site.nodes.length && new Set(ids).size === 1 ? ids[0] : site.clusterId
  const members = site.nodes.filter(node => statusOf(node)?.clusterId === clusterId)
  const leader = members.map(node => statusOf(node)!).find(({ role }) => role === 'leader')
  const votes = leader?.members.filter(({ role }) => role === 'voter')
  // With fewer than three voters, `wait-ready` accepts that a restart interrupts the writes.
  if (votes !== undefined && votes.length < 3) return false
  const assurances = await assurancesOf(site, members)
  if (votes?.every(({ id }) => members.some(node => node.id === id && isReady(node)))) assurances.push('/readyz passes')
  if (assurances.length === 0) return false

  assert(leader !== undefined, [...steps, ...assurances, 'no node leads'].join('\n'))
  // The loss of a voter that has caught up is the one that hurts.
  const voters = members.filter(node => votes!.some(({ incarnation }) => incarnation === statusOf(node)!.incarnation))
  const applied = Math.max(...voters.map(({ node }) => node!.applied))
  const stopped = site.pick(voters.filter(({ node }) => node!.applied === applied))
  stopped.crash('killed')
  const rest = members.filter(node => node !== stopped && node.supervisor !== null)
  const story = [...steps, ...assurances, `${stopped.id} stops`].join('\n')
  const write = site.call(rest.find(isReady) ?? rest[0]!, db => db.put('key', 'last', { timeout: 10_000 }))
  await assert.doesNotReject(write, story)
  return true
}

async function run(seed: number): Promise<boolean> {
  const voters = seed % 5 === 0 ? 5 : 3
  const site = new OperatedCluster(seed, voters + Number(seed % 7 < 2), seed % 11 < 2)
  await site.grow(voters)
  const steps: string[] = []
  // Consecutive seeds end with each of the events.
  const earlier = Array.from({ length: site.random.below(3) }, () => site.pick(eventNames))
  for (const name of [...earlier, eventNames[seed % eventNames.length]!]) {
    await site.writeFor(site.pick([0, 2_000, 6_000]))
    const node = site.pick(site.nodes)
    steps.push(`${node.id} ${name}`)
    await events[name]!(site, node)
  }
  await site.writeFor(settleMs + site.random.below(5_000))
  return stopIfAllowed(site, steps)
}

for (const seed of freshSeeds(Number(process.env['FC_RUNS'] ?? eventNames.length))) {
  t.test(`a voter may stop when the commands say so: seed ${seed}`, t => t.resolves(run(seed)))
}

t.test('three empty nodes that have founded a cluster with one voter are judged as that cluster', async t => {
  t.equal(await run(2_595_442), false)
})

t.test('the commands allow a stop once a voter that had joined with --learner has replaced its disk', async t => {
  for (const needsOperator of [false, true]) {
    const site = new OperatedCluster(1, 3, needsOperator)
    await site.grow(3)
    await site.replaceDisk(site.nodes[2]!)
    await site.writeFor(settleMs)
    t.ok(await stopIfAllowed(site, []), needsOperator ? 'with members replace' : 'without an operator')
  }
})

t.test('they allow none while a voter has no space for its snapshot, and one after it has caught up', async t => {
  const site = new OperatedCluster(1, 3)
  await site.grow(3)
  const voter = site.nodes[2]!
  await site.returnWithoutSpace(voter)
  await site.writeFor(settleMs)
  t.notOk(await stopIfAllowed(site, []))
  voter.disk.settings.spareBytes = 100 * stateBytes
  await site.writeFor(settleMs)
  t.ok(await stopIfAllowed(site, []))
})
