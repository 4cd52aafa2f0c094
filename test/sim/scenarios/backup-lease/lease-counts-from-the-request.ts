// A lease begins when the leader asks for it: the voters count from the arrival of the request, and their
// answers may be late.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { awaitLease, checkLeaseRead, closeLinks } from '../../../helpers/sim/lost-leader.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/** The answers to a heartbeat of leader A are late. Meanwhile their promises end, and B is elected. */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 403, nodes: 3, leaseReads: true })
  const a = await scene.elect()
  await scene.write(a, scene.nextProposal('old'))
  await scene.awaitConvergence()
  await awaitLease(scene, a)
  const late = scene.hold(({ to, message }) => to === a.key && message.kind === 'append-reply')
  await scene.until('IX1', 'both have answered the latest heartbeat', () => late.length >= 4)
  scene.hold(({ from, to }) => from === a.key || to === a.key)
  // Messages of A that were sent before still arrive.
  await scene.pass(5)
  closeLinks(scene, a)
  const b = await scene.elect(scene.others(a))
  await scene.write(b, scene.nextProposal('new'))
  check(a.node!.raft.status.role === 'leader', 'IX1', () => `${a.id} has noticed that it is deposed`)
  for (const { release } of late) release()
  await scene.pass(5)
  await checkLeaseRead(scene, a, 'new')
  scene.letAllPass()
  await scene.elect()
  await scene.awaitConvergence()
}
