// A second change is refused until the first one is complete, so that a completed change has exactly the requested
// result.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { membershipOf, Scenario } from '../../../helpers/sim/scenario.ts'

/** Another change is requested while the joint configuration of the first one is in the log. */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 256, nodes: 3 })
  const leader = await scene.elect()
  await scene.write(leader)
  await scene.awaitConvergence()
  const [second, third] = scene.others(leader)
  const { raft } = leader.node!
  const asked = [membershipOf([leader, second!], [third!]), membershipOf([leader, third!], [second!])] as const
  const first = scene.beginChange(leader, [leader, second!], [third!])
  await scene.until('IX1', 'the first has begun', () => raft.status.membership.outgoing !== null)
  const again = scene.beginChange(leader, [leader, third!], [second!])
  await scene.until('IL5', 'the second change has a result', () => again.result !== null)
  await scene.pass(1_000)
  for (const [at, { result }] of [first, again].entries()) {
    if (result instanceof Error || result === null) continue
    const { voters } = raft.membershipAt(result)
    check(
      voters.join() === asked[at]!.voters.join(),
      'IC1',
      () => `the reported change has other voters: ${voters.join()}`
    )
  }
  check(typeof first.result === 'number', 'IL5', () => 'the first change is not done')
  await scene.change(leader, [leader, second!, third!])
  await scene.awaitConvergence()
}
