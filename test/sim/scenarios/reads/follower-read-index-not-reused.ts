// The read index that a follower gets from the leader is valid only for the reads that requested it.
import { allReaders, checkFresh, forEachReader, type ReadSetting } from '../../../helpers/sim/readers.ts'

export async function scenario(): Promise<void> {
  await forEachReader(
    allReaders.filter(({ role }) => role !== 'leader'),
    { seed: 251 },
    readTwice
  )
}

/**
 * The reply to the first read is late. Meanwhile another command is acknowledged, which the reader has not received.
 * A leader requests no index, and `read-index-late-replies.ts` has the corresponding case for it.
 */
async function readTwice({ scene, leader, reader }: ReadSetting): Promise<void> {
  const answers = scene.hold(
    ({ to, message }) =>
      to === reader.key &&
      (message.kind === 'read-index-reply' || (message.kind === 'append' && message.blocks.length > 0))
  )
  const first = scene.beginRead(reader)
  await scene.until('IX1', 'the leader has replied', () => answers.length > 0)
  await scene.write(leader, scene.nextProposal('new'))
  const second = scene.beginRead(reader)
  await scene.pass(50)
  answers[0]!.release()
  await scene.until('IL5', 'the first read has a result', () => first.result !== null)
  await scene.pass(50)
  checkFresh(second, 'new')
  scene.letAllPass()
  await scene.awaitConvergence()
}
