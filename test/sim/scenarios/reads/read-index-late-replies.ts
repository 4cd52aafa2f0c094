// Late replies to an earlier read round do not confirm a later read.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * Leader A starts a read round, and the replies are late. B is elected and commits. A does not know that, gets another
 * read, and then the late replies arrive.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 232, nodes: 3 })
  const a = await scene.elect()
  await scene.write(a, scene.nextProposal('old'))
  await scene.awaitConvergence()
  const late = scene.hold(({ to, message }) => to === a.key && message.kind === 'append-reply' && message.round > 0)
  const first = scene.beginRead(a)
  // After a while the round is extended to all voters.
  await scene.until('IX1', 'both got the request', () => new Set(late.map(({ envelope }) => envelope.from)).size === 2)

  // The others take it for dead, but its links stay open for the late replies.
  for (const other of scene.others(a)) {
    other.node!.raft.step({ kind: 'link-closed', peer: a.key }, other.env!.now())
    scene.beginRead(other)
  }
  scene.hold(({ from, to }) => from === a.key || to === a.key)
  const b = await scene.elect(scene.others(a))
  await scene.write(b, scene.nextProposal('new'))
  check(a.node!.raft.status.role === 'leader', 'IX1', () => `${a.id} has noticed that it is deposed`)
  const again = scene.beginRead(a)
  await scene.pass(20)
  const senders = new Set<string>()
  for (const { envelope, release } of late) {
    if (senders.has(envelope.from)) continue
    senders.add(envelope.from)
    release()
    await scene.pass(20)
  }
  check(first.result !== null, 'IX1', () => 'the late replies have not confirmed the first read')
  const values = again.result instanceof Error ? null : again.result
  check(
    values === null || values.includes('new'),
    'IK1',
    () => `a read returns ${values?.join()} after a later command was acknowledged`
  )
  scene.letAllPass()
  await scene.elect()
  await scene.awaitConvergence()
}
