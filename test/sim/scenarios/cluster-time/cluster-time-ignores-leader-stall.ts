// After a stall of the leader, cluster time does not jump. Otherwise many leases and sessions would expire at once.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { stampsOf } from '../../../helpers/log/log-timestamps.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

const leapMsMax = 250

/** A command arrives while the leader stalls for 450 ms. It stays the leader. */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 131, nodes: 3 })
  const leader = await scene.elect()
  for (let time = 0; time < 5; time++) {
    await scene.write(leader)
    await scene.pass(100)
    await scene.write(leader)
    const { now } = scene
    leader.stall(450)
    let answered = false
    scene.cluster.world.after(1, leader.processRun, () => {
      leader.node!.write(scene.nextProposal('after'), () => void (answered = true))
    })
    await scene.until('IL5', 'a write is answered', () => answered)
    check(scene.now - now > 400, 'IX1', () => 'it was not stalled')
    const [before, after] = stampsOf(leader).slice(-2)
    const leap = after! - before!
    check(leap <= leapMsMax + 10, 'IA4', () => `cluster time jumped by ${leap} ms after a stall`)
  }
  await scene.awaitConvergence()
}
