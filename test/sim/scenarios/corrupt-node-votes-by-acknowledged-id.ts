// A node with a corrupt log compares candidates with its last acknowledged id, and so votes as it would have before the
// corruption.
import { check } from '../../../lib/sim/oracle/violation.ts'
import { loseEnd, Scenario } from '../../helpers/sim/scenario.ts'

/**
 * A and B have all committed entries, and C lacks some. B loses exactly these entries, and A is down. No node may lead
 * before A is back.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 32, nodes: 3 })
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
  a.crash('killed')
  scene.letAllPass()
  b!.start()
  await scene.pass(5_000)
  check(scene.cluster.leader === null, 'IS5', () => 'a node without all committed entries leads')
  a.start()
  const next = await scene.elect()
  check(next === a, 'IS5', () => `${next.id} leads`)
  await scene.awaitConvergence()
}
