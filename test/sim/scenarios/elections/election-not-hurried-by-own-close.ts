// A follower that closes the link to its leader itself does not campaign. Only a close by the leader suggests that it
// has stopped.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * The network corrupts a frame on each link from the leader. Both followers close their links at the same time, and
 * reconnect before a heartbeat is missing.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 71, nodes: 3 })
  const leader = await scene.elect()
  await scene.write(leader)
  await scene.pass(2_000)
  const { term } = leader.node!.raft.status
  for (let time = 0; time < 3; time++) {
    let garbled = 0
    for (const end of scene.cluster.memoryNetwork.links) {
      if (end.remote !== leader.id || !scene.cluster.nodes.some(({ id }) => id === end.host)) continue
      end.arrive(new Uint8Array([0xc1]))
      garbled++
    }
    check(garbled === 2, 'IX1', () => `${garbled} links got a corrupt frame`)
    await scene.pass(2_000)
  }
  await scene.write(leader)
  check(leader.node!.raft.status.term === term, 'IL2', () => 'a healthy leader was replaced')
}
