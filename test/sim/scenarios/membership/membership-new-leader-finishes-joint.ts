// A new leader completes a change that its predecessor began.
import { configurationOf, Scenario } from '../../../helpers/sim/scenario.ts'

/** A leader crashes as soon as another node has the joint configuration in its log. */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 255, nodes: 3 })
  const leader = await scene.elect()
  await scene.write(leader)
  await scene.awaitConvergence()
  const others = scene.others(leader)
  scene.beginChange(leader, others, [leader])
  const isJoint = (): boolean => others.some(({ node }) => node!.raft.status.membership.outgoing !== null)
  await scene.until('IX1', 'another node has the joint configuration', isJoint)
  leader.crash('killed')
  const next = await scene.elect(others)
  await scene.write(next)
  const keys = others.map(({ key }) => key).toSorted()
  const wanted = `${keys.join()} |  | ${leader.key}`
  await scene.until('IL1', 'the new configuration is in force', () => configurationOf(next) === wanted, 5_000)
  leader.start()
  await scene.awaitConvergence()
  await scene.until('IL3', 'all nodes have the new configuration', () =>
    scene.cluster.nodes.every(node => configurationOf(node) === wanted)
  )
}
