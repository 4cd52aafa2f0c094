// Lost snapshot chunks are sent again from the offset that the receiver requests.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/** During a snapshot transfer the link breaks. */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 261, nodes: 3 })
  const leader = await scene.elect()
  const absent = await scene.leaveBehind(leader, 300, 1_048_576)
  const { counters } = leader.node!
  // Chunks sent before the receiver was up do not count.
  const before = counters.snapshotBytesSent
  let recentLogBytes = 0
  scene.onSent = ({ message }) => {
    if (message.kind === 'snapshot') recentLogBytes = message.meta.recentLogBytes ?? 0
  }
  absent.start()
  await scene.until('IX1', 'a part is sent', () => counters.snapshotBytesSent >= before + 524_288)
  scene.cluster.memoryNetwork.reset(leader.host, absent.host)
  await scene.until('IL3', 'the snapshot is installed', () => absent.snapshots === 1, 8_000)
  await scene.awaitConvergence()
  // Four repeated chunks, and the overhead of the rows.
  const most = 300 * 3_000 + recentLogBytes + 4 * 65_536 + 300 * 200
  const sent = counters.snapshotBytesSent - before
  check(sent < most, 'IL3', () => `${sent} bytes were sent, more than ${most}`)
}
