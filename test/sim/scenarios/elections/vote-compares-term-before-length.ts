// Logs are compared by the term of their last entry first, and then by length. A long uncommitted tail does not win an
// election.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/** A is partitioned and keeps writing. B is elected, commits one entry on C, and crashes. Then the partition ends. */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 11, nodes: 3 })
  const a = await scene.elect()
  await scene.write(a)
  await scene.awaitConvergence()
  const heal = scene.isolate(a)
  for (let count = 0; count < 20; count++) {
    scene.begin(a, scene.nextProposal('lost'))
    // Each entry in its own block.
    await scene.pass(2)
  }
  const b = await scene.elect(scene.others(a))
  await scene.write(b, scene.nextProposal('kept', 2))
  const [c] = scene.others(a, b)
  await scene.awaitConvergence([b, c!])
  const longer = a.node!.raft.status.last.index > c!.node!.raft.status.last.index
  check(longer, 'IX1', () => `the log of ${a.id} is not longer than that of ${c!.id}`)
  b.crash('killed')
  heal()
  const next = await scene.elect([a, c!])
  check(next === c, 'IS5', () => `${a.id} leads with a longer log of an older term`)
  b.start()
  await scene.awaitConvergence()
}
