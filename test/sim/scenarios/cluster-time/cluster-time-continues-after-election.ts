// Cluster time never decreases along the log, and stops without a leader: a new leader continues where the last
// one ended.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { stampsOf } from '../../../helpers/log/log-timestamps.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/** Leaders write entries now and then, and lose power one after the other. */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 132, nodes: 3 })
  const { nodes } = scene.cluster
  for (let time = 0; time < 4; time++) {
    const leader = await scene.elect()
    await scene.write(leader)
    await scene.pass(1_000)
    await scene.write(leader)
    await scene.awaitConvergence()
    const stoppedAt = leader.node!.clusterTime
    const count = stampsOf(leader).length
    leader.crash('power')
    const others = scene.others(leader)
    const next = await scene.elect(others)
    const began = stampsOf(next)[count]!
    check(began >= stoppedAt - 1, 'IA4', () => `cluster time decreased from ${stoppedAt} to ${began}`)
    check(began <= stoppedAt + 5, 'IA4', () => `cluster time advanced by ${began - stoppedAt} ms without a leader`)
    leader.start()
    await scene.elect()
    await scene.awaitConvergence()
  }
  for (const node of nodes) {
    const stamps = stampsOf(node)
    check(
      stamps.every((stamp, at) => stamp >= (stamps[at - 1] ?? 0)),
      'IA4',
      () => `timestamps decrease along the log of ${node.id}`
    )
  }
}
