// A node whose state differs from that of a majority replaces it, and the others continue.

import type { SimNode } from '../../../../lib/sim/node/sim-node.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * The state of a follower becomes wrong, then that of a leader, then that of one of two remaining nodes, which has no
 * majority to compare with until the third node is back.
 */
export async function scenario(): Promise<void> {
  for (let seed = 260; seed < 263; seed++) {
    const scene = new Scenario({ seed, nodes: 3 })
    const [follower] = scene.others(await scene.elect()) as [SimNode]
    await goesWrong(scene, follower)
    await scene.until('IA6', 'its state is replaced', () => follower.snapshots === 1, 5_000)
    await allAgree(scene)
    const leader = await scene.elect()
    const before = leader.snapshots
    await goesWrong(scene, leader)
    await scene.until('IA6', 'the state of the leader is replaced', () => leader.snapshots === before + 1, 5_000)
    await allAgree(scene)

    const faults = scene.cluster.nodes.map(node => node.snapshots)
    const [wrong, away] = scene.others(await scene.elect()) as [SimNode, SimNode]
    away.crash('killed')
    await goesWrong(scene, wrong)
    await scene.pass(5_000)
    const after = scene.cluster.nodes.map(node => node.snapshots)
    check(faults.join() === after.join(), 'IA6', () => `a state was replaced without a majority: ${after.join()}`)
    check(
      scene.lines.some(line => line.includes('no state has a majority')),
      'IA6',
      () => 'the difference is not reported'
    )
    const known = wrong.snapshots
    away.start()
    await scene.elect()
    await goesOn(scene)
    await scene.until('IA6', 'its state is replaced in the end', () => wrong.snapshots === known + 1, 10_000)
    await allAgree(scene)

    // A restart does not reset the hash.
    const [restarted] = scene.others(await scene.elect())
    await scene.pass(5_000)
    const sum = scene.cluster.nodes.reduce((sum, node) => sum + node.snapshots, 0)
    restarted!.crash('killed')
    restarted!.start()
    await allAgree(scene)
    const now = scene.cluster.nodes.reduce((sum, node) => sum + node.snapshots, 0)
    check(now === sum, 'IA6', () => 'an intact state was discarded')
  }
}

/** Changes the hash of a node, as if a command had another result there. */
async function goesWrong(scene: Scenario, node: SimNode): Promise<void> {
  node.replicated!.hash.add(1)
  await goesOn(scene)
}

async function goesOn(scene: Scenario): Promise<void> {
  const leader = await scene.elect(scene.cluster.running)
  for (let at = 0; at < 3; at++) await scene.write(leader)
}

async function allAgree(scene: Scenario): Promise<void> {
  await scene.elect()
  await goesOn(scene)
  const from = scene.cluster.leader!.node!.raft.status.last.index
  const agree = (): boolean =>
    scene.cluster.nodes.every(({ replicated }) => {
      const comparison = replicated?.hash.comparison ?? null
      if (comparison === null || comparison.index < from) return false
      return comparison.majority !== null && comparison.differing.length === 0
    })
  await scene.until('IA6', 'all states are equal', agree, 10_000)
}
