// A voter that restarts does not know what it has promised to a leader, so it votes for nobody during one lease.
import { awaitLease, checkLeaseRead } from '../../../helpers/sim/lost-leader.ts'
import { forEachReader, minorityReaders, type ReadSetting } from '../../../helpers/sim/readers.ts'

export async function scenario(): Promise<void> {
  await forEachReader(minorityReaders, { seed: 401, leaseReads: true }, readAfterRestarts)
}

/** The leader has just renewed its lease. It is cut off, and the other voters restart immediately. */
async function readAfterRestarts({ scene, leader, reader, side, rest }: ReadSetting): Promise<void> {
  await awaitLease(scene, leader)
  const heal = scene.partition(side, rest)
  for (const other of rest) {
    other.crash('killed')
    other.start()
  }
  await scene.write(await scene.elect(rest), scene.nextProposal('new'))
  await checkLeaseRead(scene, reader, 'new')
  heal()
  await scene.elect()
  await scene.awaitConvergence()
}
