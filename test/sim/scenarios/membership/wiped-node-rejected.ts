// A node with an empty disk is not the member that voted and acknowledged entries before.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * C is partitioned after the bootstrap, and A and B commit entries. The disk of B is wiped, and B restarts with the
 * same cluster list. It reaches only C, whose log is empty as well.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 34, nodes: 3 })
  const { nodes } = scene.cluster
  await scene.until('IL1', 'all are founded', () => nodes.every(({ node }) => node !== null))
  const c = nodes[2]!
  const lift = scene.isolate(c)
  const a = await scene.elect([nodes[0]!, nodes[1]!])
  const b = nodes.find(node => node !== a && node !== c)!
  await scene.write(a)
  await scene.awaitConvergence([a, b])
  check(c.node!.raft.status.last.index === 0, 'IX1', () => `${c.id} has entries`)

  b.crash('power')
  b.disk.wipe()
  b.corrupt = true
  scene.isolate(a)
  lift()
  b.start()
  await scene.pass(10_000)
  check(b.node === null, 'IS5', () => `${b.id} is accepted without its disk`)
  const [reason = ''] = b.supervisor!.reasons
  check(reason.startsWith('waiting to be admitted'), 'IB2', () => `${b.id} says: ${reason}`)
  check(c.node!.raft.status.role !== 'leader', 'IS1', () => `${c.id} leads without a majority`)
  scene.cluster.links.heal()
  await scene.elect([a, c])
  await scene.awaitConvergence([a, c])
}
