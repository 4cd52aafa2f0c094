// Changes between five and two voters use a joint configuration, since their majorities need not overlap.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { configurationOf, membershipOf, Scenario } from '../../../helpers/sim/scenario.ts'

/** Two of five voters remain, then the others return. Commands are written meanwhile. */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 254, nodes: 5 })
  const leader = await scene.elect()
  const [second, ...rest] = scene.others(leader)
  for (const [voters, learners] of [
    [[leader, second!], rest],
    [[leader, second!, ...rest], []]
  ] as const) {
    await scene.write(leader)
    await scene.awaitConvergence()
    await scene.change(leader, voters, learners)
    await scene.write(leader)
    const { status } = leader.node!.raft
    const wanted = membershipOf(voters, learners)
    const done = status.membership.outgoing === null && status.membership.voters.join() === wanted.voters.join()
    check(done, 'IC2', () => `the configuration is ${configurationOf(leader)}`)
  }
  await scene.awaitConvergence()
}
