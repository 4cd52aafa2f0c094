// Members that return without their disk, without space, or to a cluster whose other members have been replaced.
import { t } from 'tap'
import type { SimNode } from '../../lib/sim/node/sim-node.ts'
import { OperatedCluster, stateBytes } from '../helpers/sim/operated-cluster.ts'
import { isReady } from '../helpers/sim/start-mistakes.ts'
import { commandsAt, statusOf } from '../helpers/sim/status-commands.ts'

type Nodes = readonly [SimNode, SimNode, SimNode, SimNode, SimNode, SimNode]

async function grown(count: number, voters: number) {
  const site = new OperatedCluster(1, count)
  await site.grow(voters)
  return { site, nodes: site.nodes as Nodes }
}

const rolesAt = (node: SimNode): string[] => statusOf(node)!.members.map(({ id, role }) => `${id} ${role}`)
const reasonsOf = (node: SimNode): readonly string[] => statusOf(node)!.reasons
const listOf = (...nodes: SimNode[]) => ({ cluster: new Map(nodes.map(({ id, parts }) => [id, parts.address])) })

/** Three voters, and n4 as a learner that may get a vote. */
async function withSpareLearner() {
  const { site, nodes } = await grown(4, 3)
  site.wipe(nodes[3])
  await site.serve(nodes[3], site.joining(nodes[3], false))
  return { site, nodes }
}

t.test('a voter that returns empty with --learner leaves its vote to another learner, and is ready then', async t => {
  const { site, nodes } = await withSpareLearner()
  await site.replaceDisk(nodes[2])
  await site.until('n3 is ready', () => isReady(nodes[2]))
  await site.pass(500)
  t.strictSame(rolesAt(nodes[0]).toSorted(), ['n1 voter', 'n2 voter', 'n3 learner', 'n4 voter'])
  t.equal(await commandsAt(nodes, [nodes[2]]).waitReady(), null)
})

t.test('it takes the vote if the other learner is dead', async t => {
  const { site, nodes } = await withSpareLearner()
  nodes[3].crash('killed')
  await site.replaceDisk(nodes[2])
  await site.until('n3 is ready', () => isReady(nodes[2]))
  t.equal(statusOf(nodes[2])!.role, 'follower')
})

t.test('one other learner does not stand in for two voters', async t => {
  const { site, nodes } = await grown(6, 5)
  site.wipe(nodes[5])
  await site.serve(nodes[5], site.joining(nodes[5], false))
  for (const node of [nodes[3], nodes[4]]) await site.replaceDisk(node)
  await site.writeFor(10_000)
  t.equal(await commandsAt(nodes, [nodes[0]]).status(), '5 voters, 5 alive, survives 2 failures')
})

t.test('a permanent learner that loses its disk stays one, and is ready while a voter is down', async t => {
  const { site, nodes } = await grown(4, 3)
  nodes[2].crash('killed')
  await site.replaceDisk(nodes[3])
  await site.writeFor(6_000)
  t.match(statusOf(nodes[3]), { role: 'learner', ready: true })
})

for (const command of ['promote', 'replaceMember'] as const) {
  t.test(`a learner whose vote nobody has taken says so, until ${command} gives it the vote`, async t => {
    const { site, nodes } = await withSpareLearner()
    await site.replaceDisk(nodes[2])
    await site.until('n3 has joined', () => rolesAt(nodes[0]).includes('n3 learner'))
    nodes[3].crash('killed')
    await site.writeFor(6_000)
    const advice = /its lost disk still has its vote: .* run 'stretto members promote n3'$/
    t.match(reasonsOf(nodes[2]).join('; '), advice)
    for (const node of [nodes[0], nodes[2]]) t.match(await commandsAt(nodes, [node]).waitReady(), advice)
    t.match(await commandsAt(nodes, [nodes[0]]).status(), /^3 voters, 2 alive, survives no failure/)
    const plan = await site.call(nodes[0], db => db.cluster.plan({ promote: 'n3' }))
    t.match(plan, { refused: null, toleratesNow: 0, toleratesNowAfter: 1 })

    await site.call(nodes[0], db => db.cluster[command]('n3'))
    await site.writeFor(2_000)
    t.strictSame(rolesAt(nodes[0]).toSorted(), ['n1 voter', 'n2 voter', 'n3 voter', 'n4 learner'])
    t.equal(await commandsAt(nodes, [nodes[2]]).waitReady(), null)
  })
}

t.test('a plan counts only the voters that have replied to a new leader', async t => {
  const { site, nodes } = await grown(3, 3)
  await site.call(nodes[0], db => db.cluster.transferLeader('n1'))
  const planAt = (id: string) =>
    site.call(nodes[0], db => db.cluster.transferLeader(id).then(() => db.cluster.plan({ remove: 'n1' })))
  t.match(await planAt('n2'), { refused: null, toleratesNow: 1 })
  site.wipe(nodes[2])
  t.match(await planAt('n1'), { refused: /n3 not reachable/, toleratesNow: 0 })
})

const shortage = 'this node needs a snapshot of its leader, and 1 MiB of free disk space for it'

for (const absence of ['stopped', 'cut off'] as const) {
  t.test(`a voter that was ${absence} and has no space for its snapshot says so, and counts as failed`, async t => {
    const { site, nodes } = await grown(3, 3)
    const [first, second, voter] = nodes
    if (absence === 'stopped') await site.returnWithoutSpace(voter)
    else {
      const { links } = site.cluster
      const others = [first.host, second.host]
      const lifts = [links.cut([voter.host], others), links.cut(others, [voter.host])]
      await site.writeFor(4_000)
      voter.disk.settings.spareBytes = stateBytes / 2
      for (const lift of lifts) lift()
    }
    await site.pass(15_000)
    const commands = commandsAt(nodes, [first])
    const verdicts = new Set<string>()
    // The leader offers the snapshot again after ever longer pauses.
    for (let second = 0; second < 60; second++) {
      verdicts.add(`${await commands.status()}; ${await commands.waitReady()}`)
      await site.pass(1_000)
    }
    const status = '3 voters, 2 alive, survives no failure: n3 behind without progress'
    const obstacle = `only 2 of 3 voters are ready: n3 at n3.db.test:7001 is not ready: ${shortage}`
    t.strictSame([...verdicts], [`${status}; ${obstacle}`])
  })
}

t.test('a voter that gets the log in place of the snapshot no longer reports the shortage', async t => {
  const { site, nodes } = await grown(3, 3)
  const [first, , voter] = nodes
  for (const { limits } of nodes)
    Object.assign(limits, { logBytesMax: 1e9, recentLogBytes: 1_000, recentLogRecords: 4 })
  voter.crash('killed')
  for (let put = 0; put < 10; put++) await site.call(first, db => db.put('large', 'x'.repeat(stateBytes)))
  await site.call(first, async db => db.cluster.compact((await db.put('key', 'small')).revision))
  await site.writeFor(5_000)
  voter.disk.settings.spareBytes = stateBytes / 2
  voter.start()
  await site.until('n3 refuses the snapshot', () => reasonsOf(voter).includes(shortage))
  await site.until('n3 is ready', () => isReady(voter))
  t.equal(voter.snapshots, 0)
})

/** n3 has known only n1, and n2 is the only member now. */
async function afterAllWereReplaced(isRemoved: boolean) {
  const site = new OperatedCluster(1, 4)
  const [old, successor, away, stranger] = site.nodes as Nodes
  for (const { limits } of site.nodes) limits.memberGoneMs = 10_000
  await site.serve(old)
  await site.serve(away, listOf(old, away))
  away.crash('killed')
  await site.pass(4_000)
  if (isRemoved) await site.call(old, db => db.cluster.removeMember(away.id))
  await site.serve(successor, { join: [old.parts.address] })
  await site.call(old, db => db.cluster.promote(successor.id))
  await site.call(old, db => db.cluster.removeMember(old.id))
  await site.until('one member is left', () => rolesAt(successor).length === 1)
  await site.serve(stranger)
  return { site, successor, away, stranger }
}

t.test('a dropped member joins again by its --cluster list, although another cluster is listed first', async t => {
  const { site, successor, away, stranger } = await afterAllWereReplaced(false)
  await site.serve(away, listOf(stranger, away, successor))
  t.strictSame(rolesAt(successor), ['n2 voter', 'n3 learner'])
})

t.test('a removed member learns of its removal by its --cluster list', async t => {
  const { site, successor, away } = await afterAllWereReplaced(true)
  site.start(away, listOf(away, successor))
  await site.until('n3 has ended', () => away.exitReason !== null)
  t.match(away.exitReason!.message, /^n3 has been removed from the cluster/)
})

t.test('it sends no token to a listed address that is not a member', async t => {
  const { site, away, stranger } = await afterAllWereReplaced(false)
  const token = 'the token of the clients of this cluster'
  const { memoryNetwork } = site.cluster
  const { carry } = memoryNetwork
  let leaks = 0
  memoryNetwork.carry = (bytes, end) => ((leaks += Number(Buffer.from(bytes).includes(token))), carry!(bytes, end))
  site.start(away, { ...listOf(away, stranger), token })
  await site.pass(10_000)
  t.equal(leaks, 0)
})

t.test('a list with another address for the node is not asked, since it may be that of the originals', async t => {
  const { site, successor, away } = await afterAllWereReplaced(false)
  site.start(away, { cluster: listOf(successor).cluster.set(away.id, 'production.test:7001') })
  await site.pass(10_000)
  t.strictSame(rolesAt(successor), ['n2 voter'])
})

t.test('a copy that leads itself reports its address to no listed member of production', async t => {
  const { site, successor, stranger } = await afterAllWereReplaced(false)
  const copy = site.cluster.add(successor.id, 'staging.test:7001', { host: 'staging' })
  copy.disk.copyFrom(successor.disk)
  site.wipe(stranger)
  await site.serve(stranger, { join: [successor.parts.address] })
  for (const node of site.nodes.filter(({ id }) => id === 'n1' || id === 'n3')) {
    site.wipe(node)
    await site.serve(node, { join: [successor.parts.address] })
  }
  successor.crash('killed')
  await site.writeFor(4_000)
  // Production is the first to answer.
  site.cluster.links.cut([copy.clientHost], [copy.host])
  site.start(copy, listOf(copy, stranger))
  await site.pass(5_000)
  t.equal(statusOf(stranger)!.members.find(({ id }) => id === copy.id)?.address, successor.parts.address)
})
