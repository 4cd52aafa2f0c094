// A new leader answers reads only after it has committed an entry of its term, since it may not know the commit index
// before.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { allReaders, checkFresh, forEachReader, type ReadSetting } from '../../../helpers/sim/readers.ts'

export async function scenario(): Promise<void> {
  await forEachReader(
    allReaders.filter(({ role }) => role === 'learner'),
    { seed: 231 },
    readBeforeNoop
  )
}

/**
 * The leader acknowledges a command and crashes before the others know that it is committed. They elect a leader and
 * reply to its rounds, but do not get its no-op. The election decides their roles, so each of them gets a read.
 */
async function readBeforeNoop({ scene, leader }: ReadSetting): Promise<void> {
  await scene.write(leader, scene.nextProposal('answered'))
  const { commit } = leader.node!.raft.status
  leader.crash('killed')
  const others = scene.others(leader)
  scene.hold(({ message }) => message.kind === 'append' && message.blocks.length > 0)
  await scene.until('IL1', 'there is another leader', () =>
    others.some(({ node }) => node!.raft.status.role === 'leader')
  )
  const isKnown = others.some(({ node }) => node!.raft.status.commit >= commit)
  check(!isKnown, 'IX1', () => 'the others know that it is committed')
  const reads = others.map(node => scene.beginRead(node))
  await scene.pass(300)
  // By now all have replied to the new leader, which may therefore take shortcuts for them.
  reads.push(...others.map(node => scene.beginRead(node)))
  await scene.pass(200)
  for (const read of reads) checkFresh(read, 'answered')
  scene.letAllPass()
  await scene.until('IL5', 'the reads succeed', () => reads.every(({ result }) => Array.isArray(result)))
  for (const read of reads) checkFresh(read, 'answered')
  await scene.awaitConvergence(others)
}
