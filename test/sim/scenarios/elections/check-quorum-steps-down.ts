// A leader that receives no replies steps down. Otherwise its heartbeats would prevent an election for ever.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/** All messages to leader A are lost, and its own messages arrive. */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 13, nodes: 3 })
  const a = await scene.elect()
  await scene.write(a)
  const others = scene.others(a)
  const heal = scene.cluster.links.cut(
    others.map(node => node.id),
    [a.id]
  )
  const b = await scene.elect(others, 10_000)
  check(a.node!.raft.status.role !== 'leader', 'IL1', () => `${a.id} still leads without receiving replies`)
  await scene.write(b, scene.nextProposal('y', 2))
  heal()
  await scene.elect()
  await scene.awaitConvergence()
}
