// A leader that requests a campaign of another node has no lease any more, because that campaign
// needs no promises to end.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { awaitLease, checkLeaseRead } from '../../../helpers/sim/lost-leader.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * Leader A transfers its leadership, and is cut off once B has the request: B leads while A believes that nobody does.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 402, nodes: 3, leaseReads: true })
  const a = await scene.elect()
  await scene.write(a, scene.nextProposal('old'))
  await scene.awaitConvergence()
  await awaitLease(scene, a)
  const others = scene.others(a)
  scene.hold(({ to, message }) => to === a.key && message.kind === 'vote')
  a.node!.transferLeadership(others[0]!.key)
  await scene.until('IL1', 'the other campaigns', () => others[0]!.node!.raft.status.role === 'candidate')
  scene.hold(({ from, to }) => from === a.key || to === a.key)
  const b = await scene.elect(others)
  await scene.write(b, scene.nextProposal('new'))
  check(a.node!.raft.status.role === 'leader', 'IX1', () => `${a.id} has noticed that it is deposed`)
  await checkLeaseRead(scene, a, 'new')
  scene.letAllPass()
  await scene.elect()
  await scene.awaitConvergence()
}
