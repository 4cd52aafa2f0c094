// A command that `resolve` reports as not applied is revoked, so that a delayed copy has no effect.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { fateIn, resolveOf, Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * A command waits at a stalled follower. The client asks the leader for its fate, and learns that it is not applied.
 * Then the follower continues and forwards the command.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 112, nodes: 3 })
  const leader = await scene.elect()
  await scene.write(leader)
  const [follower] = scene.others(leader)
  follower!.stall(2_000)
  const late = scene.nextProposal('late', 7)
  let forwarded = false
  scene.cluster.world.after(1, follower!.processRun, () => {
    forwarded = true
    scene.begin(follower!, late)
  })
  const resolved = await scene.write(leader, resolveOf(7, 1))
  check(fateIn(resolved) === 'not-applied', 'IX1', () => `the fate is ${fateIn(resolved)}`)
  check(!forwarded, 'IX1', () => 'the follower did not stall long enough')
  await scene.pass(3_000)
  check(forwarded, 'IX1', () => 'it was never forwarded')
  check(
    !(await scene.read(leader)).includes('late'),
    'IO1',
    () => 'a command that was reported as not applied is executed'
  )
  await scene.awaitConvergence()
}
