// `maxStaleness` excludes nodes that may have lacked a committed write for longer: also a leader that is cut
// off, and who follows it.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 7_000_001, nodes: 5 })
  const old = await scene.elect()
  await scene.write(old)
  await scene.awaitConvergence()
  const [beside, ...others] = scene.others(old)
  scene.partition([old, beside!], others)
  // As when a router closes the connections: the others need not wait for an election timeout.
  for (const other of others) {
    other.node!.raft.step({ kind: 'link-closed', peer: old.key }, other.env!.now())
    scene.beginRead(other)
  }
  const next = await scene.elect(others)
  await scene.write(next)
  const committedAt = scene.now
  for (let turn = 0; turn < 60; turn++) {
    await scene.pass(50)
    for (const { id, node } of [old, beside!]) {
      const { stateAgeMs } = node!
      const lacksMs = scene.now - committedAt
      check(stateAgeMs >= lacksMs, 'IK3', () => `${id} is ${lacksMs} ms behind, and says ${stateAgeMs} ms`)
    }
  }
}
