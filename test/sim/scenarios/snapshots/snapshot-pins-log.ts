// While a snapshot is transferred, the log after it is kept. Otherwise the follower would need another snapshot.
import { Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * One of three nodes returns when its entries are compacted. The transfer takes longer than the log needs to reach its
 * limit again.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 260, nodes: 3 })
  const leader = await scene.elect()
  const absent = await scene.leaveBehind(leader, 150, 65_536)
  absent.start()
  let level = false
  for (let at = 0; at < 1_000 && !level; at++) {
    scene.begin(leader, scene.nextProposal('x'.repeat(60)))
    await scene.pass(30)
    level = absent.snapshots > 0 && leader.node!.raft.status.mode(absent.key) === 'replicate'
  }
  await scene.until('IL3', `${absent.id} catches up under load`, () => level, 0)
  await scene.awaitConvergence()
}
