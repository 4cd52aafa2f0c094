// A leader changes the membership only after it has committed an entry of its term, since it may not know of earlier
// changes.

import type { SimNode } from '../../../../lib/sim/node/sim-node.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/** The disks of the others hang before they have the first entry of the first leader. */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 257, nodes: 3 })
  await scene.until('IX1', 'there is a leader', () => scene.cluster.leader !== null)
  const leader = scene.cluster.leader!
  const others = scene.others(leader)
  for (const { disk } of others) disk.settings.hungUntil = scene.now + 5_000
  await scene.pass(2_000)
  check(leader.node!.raft.status.role === 'leader', 'IX1', () => 'it is no longer the leader')
  check(leader.node!.raft.status.commit === 0, 'IX1', () => 'an entry is committed')
  const tooEarly = scene.beginChange(leader, ...targetOf(leader, others))
  await scene.until('IL5', 'the change has a result', () => tooEarly.result !== null)
  check(tooEarly.result instanceof Error, 'IC1', () => 'a change succeeded before any entry was committed')
  await scene.elect()
  await scene.change(scene.cluster.leader!, ...targetOf(leader, others))
  await scene.awaitConvergence()
}

function targetOf(leader: SimNode, [second, third]: readonly SimNode[]): [readonly SimNode[], readonly SimNode[]] {
  return [[leader, second!], [third!]]
}
