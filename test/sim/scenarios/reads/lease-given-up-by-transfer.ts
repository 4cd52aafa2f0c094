// A leader that requests a campaign of another node has no lease any more, because that campaign
// needs no promises to end.
import { awaitLease, checkLeaseRead, commitElsewhere, holdCrossingMessages } from '../../../helpers/sim/lost-leader.ts'
import { forEachReader, minorityReaders, type ReadSetting } from '../../../helpers/sim/readers.ts'

export async function scenario(): Promise<void> {
  await forEachReader(minorityReaders, { seed: 402, leaseReads: true }, readAfterTransfer)
}

/** The leader transfers its leadership, and is cut off as soon as its successor has the request. */
async function readAfterTransfer(setting: ReadSetting): Promise<void> {
  const { scene, leader, reader, side, rest } = setting
  await awaitLease(scene, leader)
  scene.hold(({ to, message }) => message.kind === 'vote' && side.some(({ key }) => key === to))
  leader.node!.transferLeadership(rest[0]!.key)
  await scene.until('IL1', 'the other campaigns', () => rest[0]!.node!.raft.status.role === 'candidate')
  holdCrossingMessages(setting)
  await commitElsewhere(setting, 'new')
  await checkLeaseRead(scene, reader, 'new')
  scene.letAllPass()
  await scene.elect()
  await scene.awaitConvergence()
}
