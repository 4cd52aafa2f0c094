// A leader whose disk hangs still sends heartbeats, so it must step down itself, in favour of a node with a working
// disk.

import { defaultConfig } from '../../../../lib/raft/config.ts'
import type { SimNode } from '../../../../lib/sim/node/sim-node.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

const leads = ({ node }: SimNode): boolean => node?.raft.status.role === 'leader'

export async function scenario(): Promise<void> {
  await oneHangs()
  await followerHangs()
  await allHang()
  await allAreSlow()
  await nobodyElseIsLeft()
}

/** The disks of the leader and of one follower hang during writes. Later the new leader crashes. */
async function oneHangs(): Promise<void> {
  const scene = new Scenario({ seed: 31, nodes: 7 })
  const sick = await scene.elect()
  await scene.write(sick)
  const [other, ...well] = scene.others(sick) as [SimNode, ...SimNode[]]
  for (const { disk } of [sick, other]) disk.settings.hungUntil = scene.now + 20_000
  await scene.write(sick, scene.nextProposal('y'))
  const stood = new Set<string>()
  scene.onSent = ({ from, message }) => {
    if (message.kind === 'vote') stood.add(from)
  }
  await scene.until('IL6', 'a node with a working disk leads', () => well.some(leads), 1_500)
  const next = await scene.elect(well)
  await scene.write(next, scene.nextProposal('z', 2))
  next.crash('killed')
  await scene.until('IL6', 'another healthy node leads', () => well.some(node => node !== next && leads(node)))
  for (const { key } of [sick, other]) {
    check(!stood.has(key), 'IL6', () => `${key} has campaigned while its disk hung`)
  }
}

/**
 * The disk of a follower hangs, and the leader crashes. The follower has the whole log in memory, and the others cannot
 * win during the shortest election timeout. So only its health keeps it from campaigning.
 */
async function followerHangs(): Promise<void> {
  const scene = new Scenario({ seed: 34, nodes: 5 })
  const leader = await scene.elect()
  await scene.write(leader)
  const [sick, ...well] = scene.others(leader) as [SimNode, ...SimNode[]]
  sick.disk.settings.hungUntil = scene.now + 20_000
  await scene.write(leader)
  await scene.until(
    'IX1',
    'it is unhealthy, and has the whole log',
    () => sick.node!.health.unfit !== null && sick.node!.raft.status.last.index === leader.node!.raft.status.last.index,
    5_000
  )
  const requests = scene.hold(({ message }) => message.kind === 'vote')
  leader.crash('killed')
  await scene.pass(defaultConfig.electionTimeoutMsMin)
  const hasAsked = ({ key }: SimNode): boolean => requests.some(({ envelope }) => envelope.from === key)
  check(!hasAsked(sick), 'IL6', () => `${sick.id} has campaigned while its disk hung`)
  check(well.every(hasAsked), 'IX1', () => 'a healthy node has not campaigned in the same time')
  scene.letAllPass()
  await scene.until('IL6', 'a node with a working disk leads', () => well.some(leads))
}

/** All disks hang: the leader stays, even when it is stuck. */
async function allHang(): Promise<void> {
  const scene = new Scenario({ seed: 32, nodes: 3 })
  const leader = await scene.elect()
  await scene.write(leader)
  const until = scene.now + 15_000
  for (const { disk } of scene.others(leader)) disk.settings.hungUntil = until
  await scene.pass(5)
  leader.disk.settings.hungUntil = until
  const pending = scene.begin(leader, scene.nextProposal('y'))
  const { term } = leader.node!.raft.status
  await scene.pass(14_000)
  const { status } = leader.node!.raft
  check(
    status.role === 'leader' && status.term === term,
    'IL6',
    () => `${leader.id} has stepped down without a successor`
  )
  await scene.until('IL6', 'the write has a result', () => pending.result?.kind === 'answer', 3_000)
}

/** All disks are slow, and a write that waits behind another one counts as a stall: the leader stays. */
async function allAreSlow(): Promise<void> {
  const scene = new Scenario({ seed: 35, nodes: 3 })
  const leader = await scene.elect()
  let isHandingOver = false
  scene.onSent = ({ message }) => void (isHandingOver ||= message.kind === 'timeout-now')
  for (const { disk } of scene.cluster.nodes) Object.assign(disk.settings, { syncMsMin: 700, syncMsMax: 900 })
  scene.begin(leader, scene.nextProposal('y'))
  await scene.pass(100)
  await scene.write(leader)
  check(leader.node!.health.unfit !== null, 'IX1', () => 'the leader has noticed no stall')
  await scene.pass(7_000)
  check(!isHandingOver, 'IL6', () => `${leader.id} has tried to hand over to a node that is as slow`)
}

/** Only two unhealthy nodes are left. */
async function nobodyElseIsLeft(): Promise<void> {
  const scene = new Scenario({ seed: 33, nodes: 3 })
  const leader = await scene.elect()
  await scene.write(leader)
  const left = scene.others(leader)
  for (let stalls = 0; stalls < 2; stalls++) {
    for (const node of left) node.stall(750)
    await scene.pass(900)
  }
  const former = await scene.elect()
  check(
    left.every(({ node }) => node!.health.unfit !== null),
    'IL6',
    () => 'they are healthy'
  )
  for (const node of [former, ...scene.others(former)].slice(0, 1)) node.crash('killed')
  await scene.elect(scene.others(former), 6_500)
}
