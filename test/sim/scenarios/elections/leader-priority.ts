// The voter with the highest priority leads on an idle cluster, and becomes leader again after a restart when it has
// caught up.

import type { SimNode } from '../../../../lib/sim/node/sim-node.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/** Longer than the interval between two transfers because of priority. */
const quietMs = 75_000

export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 51, nodes: 5 })
  const { nodes } = scene.cluster
  for (const [at, node] of nodes.entries()) {
    node.crash('killed')
    node.priority = [100, 0, 300, 300, 200][at]!
    node.start()
  }
  const preferred = nodes.filter(({ priority }) => priority === 300)
  const isPreferred = (): boolean => preferred.some(({ node }) => node?.raft.status.role === 'leader')
  await scene.elect()
  await scene.until('IL8', 'a node with the highest priority leads', isPreferred, quietMs)
  const first = await scene.elect()
  const { term } = first.node!.raft.status
  await scene.pass(2 * quietMs)
  check(first.node!.raft.status.term === term, 'IL8', () => 'leadership moves between nodes with the same priority')

  for (const node of preferred) node.crash('killed')
  const left = scene.others(...preferred)
  await scene.elect(left)
  const second = left.find(({ priority }) => priority === 200)!
  const leads = ({ node }: SimNode): boolean => node?.raft.status.role === 'leader'
  await scene.until('IL8', 'the node with the next priority leads', () => leads(second), quietMs)
  for (const node of preferred) node.start()
  await scene.until('IL8', 'a node with the highest priority leads again', isPreferred, quietMs)
}
