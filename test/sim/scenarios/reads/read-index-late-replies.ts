// Late replies to an earlier read round do not confirm a later read.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { closeLinks, commitElsewhere, holdCrossingMessages } from '../../../helpers/sim/lost-leader.ts'
import { checkFresh, forEachReader, minorityReaders, type ReadSetting } from '../../../helpers/sim/readers.ts'

export async function scenario(): Promise<void> {
  await forEachReader(minorityReaders, { seed: 232 }, readBeforeLateReplies)
}

/**
 * The leader starts a read round, and the replies are late. Another one is elected and commits. The old leader does not
 * know that, gets another read, and then the late replies arrive.
 */
async function readBeforeLateReplies(setting: ReadSetting): Promise<void> {
  const { scene, reader, rest } = setting
  const late = scene.hold(
    ({ from, message }) => from !== reader.key && message.kind === 'append-reply' && message.round > 0
  )
  const first = scene.beginRead(reader)
  // After a while the round is extended to all voters.
  await scene.pass(50)
  check(first.result === null, 'IK1', () => 'a read has ended without a quorum')

  holdCrossingMessages(setting)
  closeLinks(setting)
  await commitElsewhere(setting, 'new')
  const again = scene.beginRead(reader)
  await scene.pass(20)
  for (const { key } of rest) {
    for (const { envelope, release } of late) if (envelope.from === key) release()
    await scene.pass(20)
  }
  check(first.result !== null, 'IX1', () => 'the late replies have not confirmed the first read')
  checkFresh(again, 'new')
  scene.letAllPass()
  await scene.elect()
  await scene.awaitConvergence()
}
