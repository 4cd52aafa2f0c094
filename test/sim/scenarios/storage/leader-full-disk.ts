// A leader with a nearly full disk refuses commands that need space, and transfers leadership to a voter with space.
import type { WriteResult } from '../../../../lib/node/write-result.ts'
import type { SimNode } from '../../../../lib/sim/node/sim-node.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/** By then followers have reported their free space to the leader. */
const toldMs = 300

export async function scenario(): Promise<void> {
  await oneFills()
  await allFill()
  await tooManyFill()
}

/** Another voter has space, becomes leader and accepts the commands. */
async function oneFills(): Promise<void> {
  const scene = new Scenario({ seed: 41, nodes: 3 })
  const short = await scene.elect()
  await scene.write(short)
  short.disk.settings.space = 'scarce'
  await refused(scene, short)
  const others = scene.others(short)
  const leads = (): boolean => others.some(({ node }) => node?.raft.status.role === 'leader')
  await scene.until('IL7', 'a node with space leads', leads, 3_000)
  const next = await scene.elect()
  check(
    (await scene.write(next, scene.nextProposal('z', 2))).kind === 'answer',
    'IL7',
    () => 'one full disk stops the cluster'
  )
}

/** No voter has space: the leader stays, and refuses these commands until there is space. */
async function allFill(): Promise<void> {
  const scene = new Scenario({ seed: 42, nodes: 3 })
  const leader = await scene.elect()
  await scene.write(leader)
  for (const { disk } of scene.cluster.nodes) disk.settings.space = 'none'
  await scene.pass(toldMs)
  const { term } = leader.node!.raft.status
  await refused(scene, leader)
  await scene.pass(10_000)
  const { role, term: now } = leader.node!.raft.status
  check(
    role === 'leader' && term === now,
    'IL7',
    () => `${leader.id} has transferred leadership to a node without space`
  )
  for (const { disk } of scene.cluster.nodes) disk.settings.space = 'ample'
  await scene.pass(toldMs)
  check(
    (await scene.write(leader, scene.nextProposal('z', 2))).kind === 'answer',
    'IL7',
    () => 'commands are refused although there is space'
  )
}

/** The leader has space, but a majority does not. */
async function tooManyFill(): Promise<void> {
  const scene = new Scenario({ seed: 43, nodes: 3 })
  const leader = await scene.elect()
  await scene.write(leader)
  for (const { disk } of scene.others(leader)) disk.settings.space = 'scarce'
  await scene.pass(toldMs)
  await refused(scene, leader)
}

async function refused(scene: Scenario, node: SimNode): Promise<void> {
  const result: WriteResult = await scene.write(node, scene.nextProposal('grows'))
  const isRefused = result.kind === 'refused' && result.code === 'NO_SPACE' && result.fate === 'not-applied'
  check(isRefused, 'IL7', () => `${node.id} has accepted a command that needs space: ${JSON.stringify(result)}`)
}
