// A leader that was cut off has counted on beside its successor. It takes over the time of the successor, or leases
// that were granted meanwhile would end too early as soon as it leads again.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/** Leader A is cut off until B leads, and then follows B. */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 241, nodes: 3 })
  const a = await scene.elect()
  await scene.write(a)
  await scene.awaitConvergence()
  const rejoin = scene.isolate(a)
  const b = await scene.elect(scene.others(a))
  rejoin()
  await scene.until('IL1', 'the deposed leader follows the new one', () => a.node!.raft.status.leader === b.key)
  const [former, present] = [a.node!.clusterTime, b.node!.clusterTime]
  check(former <= present, 'IF1', () => `the time of ${a.id} is ${former - present} ms ahead of that of its leader`)
  await scene.awaitConvergence()
}
