// If all members have new addresses, no leader can write them to the log. The nodes find each other at the addresses
// with which they are started.
import { keyValueMachines } from '../../../../lib/sim/node/machines.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/** All nodes are stopped and started at other addresses: all of them, or all except the first, which stays down. */
export async function scenario(): Promise<void> {
  for (const movedFrom of [0, 1]) {
    const scene = new Scenario({ seed: 134, nodes: 3, machine: keyValueMachines })
    const { nodes } = scene.cluster
    await scene.elect()
    for (const node of nodes) node.crash('killed')
    const addressAt = (at: number): string => (at < movedFrom ? nodes[at]!.parts.address : `127.0.0.2:${7101 + at}`)
    const cluster = new Map(nodes.map(({ id }, at) => [id, addressAt(at)]))
    for (const [at, node] of nodes.entries()) Object.assign(node.parts, { address: addressAt(at), cluster })
    const started = nodes.slice(movedFrom)
    for (const node of started) node.start()
    const leader = await scene.elect(started)
    // Each member requests this when it finds its old address in the log.
    const { membership } = leader.node!.raft.status
    const members = membership.members.map(member => ({ ...member, address: cluster.get(member.id)! }))
    let written = false
    const write = (): void => {
      leader.node?.changeMembership({ ...membership, members }, error => {
        if (error === null) written = true
        else scene.cluster.world.after(500, null, write)
      })
    }
    write()
    await scene.until('IL5', 'the new addresses are written', () => written)
    for (const node of nodes) node.start()
    await scene.elect()
    await scene.awaitConvergence()
  }
}
