// A read needs replies of a majority, since the other nodes may have another leader and newer values.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { commitElsewhere } from '../../../helpers/sim/lost-leader.ts'
import { checkFresh, forEachReader, minorityReaders, type ReadSetting } from '../../../helpers/sim/readers.ts'

export async function scenario(): Promise<void> {
  await forEachReader(minorityReaders, { seed: 233 }, readInMinority)
}

/**
 * The leader keeps its links to the largest possible minority. The others elect a leader and commit. The old one does
 * not know that when it gets a read, which stays open when it steps down.
 */
async function readInMinority(setting: ReadSetting): Promise<void> {
  const { scene, leader, reader } = setting
  const rest = setting.rest.slice(0, (leader.node!.raft.status.membership.voters.length + 1) / 2)
  scene.cluster.reset(leader)
  const mend = scene.partition(scene.others(...rest), rest)
  await commitElsewhere({ ...setting, rest }, 'new')

  const reads = [scene.beginRead(reader), scene.beginRead(reader, 5_000, 'lease')]
  await scene.pass(300)
  for (const read of reads) checkFresh(read, 'new')
  check(reader.node!.raft.status.leader === leader.key, 'IX1', () => `${reader.id} has not asked the old leader`)
  mend()
  await scene.until('IL5', 'the reads have results', () => reads.every(({ result }) => result !== null))
  for (const read of reads) checkFresh(read, 'new')
  await scene.elect()
  await scene.awaitConvergence()
}
