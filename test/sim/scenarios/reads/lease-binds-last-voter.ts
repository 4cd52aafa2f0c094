// The last voter of a cluster is bound by its lease as long as it does not know that all others are removed.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { awaitLease, checkLeaseRead, hasLease } from '../../../helpers/sim/lost-leader.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * Leader A removes itself. B, the last voter, has the configuration on its disk and restarts, cut off from A,
 * before A knows that. Only a learner can stay with A, because there is no other follower.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 404, nodes: 3, leaseReads: true })
  const a = await scene.elect()
  const [b, learner] = scene.others(a)
  await scene.write(a, scene.nextProposal('old'))
  await scene.awaitConvergence()
  await scene.change(a, [a, b!], [learner!])
  await awaitLease(scene, a)
  const { status } = a.node!.raft
  const isFinal = (): boolean => status.membership.outgoing === null && status.membership.voters.join() === b!.key
  scene.hold(
    ({ from, message }) =>
      from === b!.key && message.kind === 'append-reply' && isFinal() && message.match === status.last.index
  )
  scene.beginChange(a, [b!], [a, learner!])
  await scene.until('IX1', 'the last voter has the configuration', () => {
    return isFinal() && b!.node!.raft.status.durable === status.last.index && hasLease(a)
  })
  const heal = scene.partition([a, learner!], [b!])
  b!.crash('killed')
  b!.start()
  await scene.until('IL1', 'the last voter leads', () => b!.node?.raft.status.role === 'leader', 1_000)
  await scene.write(b!, scene.nextProposal('new'))
  check(status.role === 'leader', 'IX1', () => `${a.id} has noticed that it is removed`)
  for (const reader of [a, learner!]) await checkLeaseRead(scene, reader, 'new')
  heal()
  scene.letAllPass()
  await scene.awaitConvergence([b!, a])
}
