// A deposed leader cannot know the fate of its pending writes, and reports them as unknown. Its pending reads continue.

import { check } from '../../../../lib/sim/oracle/violation.ts'
import { fateIn, Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * A leader is partitioned with a pending write and a pending read. The others elect another leader, and the partition
 * ends.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 252, nodes: 3 })
  const leader = await scene.elect()
  await scene.write(leader)
  await scene.awaitConvergence()
  const rejoin = scene.isolate(leader)
  const written = scene.begin(leader, scene.nextProposal('lost', 2))
  const read = scene.beginRead(leader)
  const next = await scene.elect(scene.others(leader))
  await scene.write(next)
  await scene.until('IX1', 'it is no longer the leader', () => leader.node!.raft.status.role !== 'leader')
  await scene.until('IL5', 'the write has a result', () => written.result !== null, 1_000)
  check(fateIn(written.result) === 'unknown', 'IO1', () => `the fate is ${fateIn(written.result)}`)
  rejoin()
  await scene.until('IL5', 'the read has a result', () => read.result !== null, 10_000)
  await scene.elect()
  await scene.awaitConvergence()
}
