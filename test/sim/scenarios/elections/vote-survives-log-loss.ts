// Term and vote are not stored in LevelDB, which can lose writes without an error. No lost write makes a node vote
// twice.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'
import { voted } from '../../../helpers/sim/vote-scenario.ts'

/**
 * B votes for A and crashes, and its log loses all writes since then, but no entry. A leads and is partitioned. C,
 * which has received no message of A, requests the vote of B for the same term.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 3, nodes: 3 })
  const { a, b, c, term, writesBefore } = await voted(scene)
  const { log } = b.disk
  log.loseWalWrites(writesBefore, log.walLength - writesBefore)
  b.start()
  await scene.until('IX1', 'it starts', () => b.node !== null)
  check(b.node!.raft.status.term === term, 'IP3', () => `${b.id} has forgotten term ${term}`)
  const next = await scene.elect([b, c])
  check(next.node!.raft.status.term > term, 'IS1', () => `${next.id} leads term ${term}, and so does ${a.id}`)
  scene.cluster.links.heal()
  await scene.awaitConvergence()
}
