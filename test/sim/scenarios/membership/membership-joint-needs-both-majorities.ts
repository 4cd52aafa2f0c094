// A joint configuration needs a majority of both halves, and ends if another leader overwrites it.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { configurationOf, Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * The leader proposes to continue with two of five voters, and is partitioned together with the other one at that
 * moment.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 253, nodes: 5 })
  const leader = await scene.elect()
  await scene.write(leader)
  await scene.awaitConvergence()
  const [second, ...rest] = scene.others(leader)
  const founding = configurationOf(leader)
  const rejoin = scene.partition([leader, second!], rest)
  const change = scene.beginChange(leader, [leader, second!], rest)
  const isJoint = (): boolean => second!.node!.raft.status.membership.outgoing !== null
  await scene.until('IX1', 'both have the joint configuration', isJoint)
  const next = await scene.elect(rest)
  await scene.write(next)
  await scene.pass(3_000)
  check(isJoint(), 'IC1', () => `one half alone has changed to ${configurationOf(second!)}`)
  rejoin()
  await scene.until('IL5', 'the change has a result', () => change.result !== null)
  check(change.result instanceof Error, 'IC1', () => 'the change is reported as committed')
  await scene.elect()
  await scene.awaitConvergence()
  for (const node of scene.cluster.nodes) {
    const found = configurationOf(node)
    check(found === founding, 'IC2', () => `${node.id} acts by ${found}`)
  }
}
