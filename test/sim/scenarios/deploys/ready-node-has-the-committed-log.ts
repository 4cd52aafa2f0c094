// After a restart of all nodes, the new leader reports an old commit index at first. A follower that has been away for
// longer must not conclude from it that it has caught up.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 1, nodes: 3, syncMsMax: 20 })
  const { nodes, checks } = scene.cluster
  const leader = await scene.elect()
  const [absent] = scene.others(leader)
  scene.boundLogs(1_000_000)
  await scene.write(leader)
  // The states are flushed, so each node will know at its start that its log is committed up to here.
  await scene.pass(2_000)
  absent!.crash('killed')
  for (const { limits } of nodes) limits.flushAfterMs = 60_000
  for (let count = 0; count < 40; count++) await scene.write(leader)
  const { commit } = checks
  for (const node of nodes) node.crash('killed')
  for (const node of nodes) node.start()
  await scene.until('IL3', 'the follower catches up', () => absent!.runtime?.hasCaughtUp === true)
  const { applied } = absent!.node!
  check(applied + 16 >= commit, 'ID1', () => `${absent!.id} has caught up at ${applied}, and ${commit} is committed`)
}
