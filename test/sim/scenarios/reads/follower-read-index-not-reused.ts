// The read index that a follower gets from the leader is valid only for the reads that requested it.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * The reply to the first read of a follower is late. Meanwhile another command is acknowledged, which the follower has
 * not received.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 251, nodes: 3 })
  const leader = await scene.elect()
  await scene.write(leader, scene.nextProposal('old'))
  await scene.awaitConvergence()
  const [follower] = scene.others(leader)
  const answers = scene.hold(
    ({ to, message }) =>
      to === follower!.key &&
      (message.kind === 'read-index-reply' || (message.kind === 'append' && message.blocks.length > 0))
  )
  const first = scene.beginRead(follower!)
  await scene.until('IX1', 'the leader has replied', () => answers.length > 0)
  await scene.write(leader, scene.nextProposal('new'))
  const second = scene.beginRead(follower!)
  await scene.pass(50)
  answers[0]!.release()
  await scene.until('IL5', 'the first read has a result', () => first.result !== null)
  await scene.pass(50)
  const values = second.result instanceof Error ? null : second.result
  check(
    values === null || values.includes('new'),
    'IK1',
    () => `a read returns ${values?.join()} after a later command was acknowledged`
  )
  scene.letAllPass()
  await scene.awaitConvergence()
}
