// A corrupt node counts as intact only when its disk has all entries again that it may have acknowledged.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { loseEnd, Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * B has lost entries that only A and B had. It requests the read index from A and gets it, but not the entries. Then A
 * crashes, and C, which lacks the same entries, requests the vote of B.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 33, nodes: 3 })
  const a = await scene.elect()
  await scene.write(a)
  await scene.awaitConvergence()
  const shared = a.node!.raft.status.last.index
  const [b, c] = scene.others(a)
  scene.hold(({ to, message }) => to === c!.key && message.kind === 'append' && message.blocks.length > 0)
  for (let number = 1; number <= 3; number++) await scene.write(a)
  await scene.awaitMetadata()
  b!.crash('killed')
  loseEnd(b!, shared)
  scene.hold(({ message }) => message.kind === 'append' && message.blocks.length > 0)
  b!.start()
  await scene.pass(1_000)
  check(b!.node!.raft.status.leader === a.key, 'IX1', () => 'it has no contact with its leader')
  a.crash('killed')
  scene.letAllPass()
  await scene.pass(5_000)
  check(scene.cluster.leader === null, 'IS5', () => 'a node without all committed entries leads')
  a.start()
  await scene.elect()
  await scene.awaitConvergence()
  await scene.until('IL3', 'its log is intact again', () => b!.node!.raft.status.logIntact)
}
