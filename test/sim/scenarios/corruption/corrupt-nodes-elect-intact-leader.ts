// Nodes with corrupt logs vote and acknowledge. Otherwise a power failure that corrupts two of three nodes would stop
// the cluster for ever.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { loseEnd, Scenario } from '../../../helpers/sim/scenario.ts'

/** All nodes lose power, and two of three lose the end of their logs. Only the third may lead. */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 31, nodes: 3 })
  const leader = await scene.elect()
  for (let number = 1; number <= 5; number++) await scene.write(leader)
  await scene.awaitConvergence()
  const { last } = leader.node!.raft.status
  const { nodes } = scene.cluster
  await scene.awaitMetadata()
  for (const node of nodes) node.crash('power')
  const [whole, ...hurt] = nodes
  for (const [at, node] of hurt.entries()) loseEnd(node, last.index - 2 - at)
  for (const node of nodes) node.start()
  const next = await scene.elect()
  check(next === whole, 'IS5', () => `${next.id} leads, and has lost the end of its log`)
  await scene.write(next)
  await scene.awaitConvergence()
  await scene.until('IL3', 'all logs are intact again', () => nodes.every(({ node }) => node!.raft.status.logIntact))
}
