// A compaction that is in progress when a run ends does not change the log afterwards.
import { Scenario } from '../../../helpers/sim/scenario.ts'

/** The machine calls back while the ended run still has its log open, as during the installation of a snapshot. */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 262, nodes: 3 })
  const leader = await scene.elect()
  const [follower] = scene.others(leader)
  const held: (() => void)[] = []
  follower!.machine!.holdCompaction = release => void held.push(release)
  scene.boundLogs(4_096)
  for (let at = 0; at < 20; at++) await scene.write(leader, scene.nextProposal('x'.repeat(1_000)))
  await scene.until('IL3', 'the log is to be compacted', () => held.length > 0)
  follower!.endRun(20)
  await scene.pass(5)
  for (const release of held) release()
  await scene.pass(100)
  await scene.write(leader)
  await scene.awaitConvergence()
}
