// A lease begins when the leader asks for it: the voters count from the arrival of the request, and their
// answers may be late.
import {
  awaitLease,
  checkLeaseRead,
  closeLinks,
  commitElsewhere,
  holdCrossingMessages
} from '../../../helpers/sim/lost-leader.ts'
import { forEachReader, minorityReaders, type ReadSetting } from '../../../helpers/sim/readers.ts'

export async function scenario(): Promise<void> {
  await forEachReader(minorityReaders, { seed: 403, leaseReads: true }, readAfterLateAnswers)
}

/** The answers to a heartbeat are late. Meanwhile their promises end, and another leader is elected. */
async function readAfterLateAnswers(setting: ReadSetting): Promise<void> {
  const { scene, leader, reader, rest } = setting
  await awaitLease(scene, leader)
  const late = scene.hold(({ from, message }) => from !== reader.key && message.kind === 'append-reply')
  await scene.until('IX1', 'all have answered the latest heartbeat', () => late.length >= 2 * rest.length)
  holdCrossingMessages(setting)
  // Messages that the leader has sent before still arrive.
  await scene.pass(5)
  closeLinks(setting)
  await commitElsewhere(setting, 'new')
  for (const { release } of late) release()
  await scene.pass(5)
  await checkLeaseRead(scene, reader, 'new')
  scene.letAllPass()
  await scene.elect()
  await scene.awaitConvergence()
}
