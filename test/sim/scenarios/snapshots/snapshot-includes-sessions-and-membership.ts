// A snapshot contains everything that the compacted entries would have changed: state, sessions and membership.

import type { SimNode } from '../../../../lib/sim/node/sim-node.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { blocksOf, configurationOf, Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * One of four nodes is down while the log is compacted, and another one becomes a learner. Then the first node returns
 * and leads.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 259, nodes: 4 })
  const leader = await scene.elect()
  await scene.write(leader)
  await scene.awaitConvergence()
  const [absent, learner, fourth] = scene.others(leader)
  absent!.crash('killed')
  const once = scene.nextProposal('once', 7)
  await scene.write(leader, once)
  scene.boundLogs(2_048)
  for (let at = 0; at < 60; at++) await scene.write(leader, scene.nextProposal('x'.repeat(100)))
  await scene.pass(1_000)
  check(baseOf(leader) > 2, 'IX1', () => 'the log is not compacted')
  scene.boundLogs(1_048_576)
  await scene.change(leader, [leader, absent!, fourth!], [learner!])
  await scene.write(leader)
  await scene.pass(1_000)
  // The change must not come along as a part of the recent log.
  for (const { limits } of scene.cluster.nodes) limits.recentLogRecords = 1
  absent!.start()
  await scene.elect()
  await scene.awaitConvergence()
  check(absent!.snapshots === 1, 'IX1', () => `${absent!.snapshots} snapshots are installed`)
  const [wanted, found] = [configurationOf(leader), configurationOf(absent!)]
  check(found === wanted, 'IC2', () => `${absent!.id} acts by ${found}, the others by ${wanted}`)
  for (let at = 0; at < 20 && scene.cluster.leader !== absent; at++) {
    scene.cluster.leader?.node!.transferLeadership(absent!.key)
    await scene.pass(500)
  }
  await scene.elect()
  await scene.write(absent!, once)
  const executed = (await scene.read(absent!)).filter(command => command === 'once').length
  check(executed === 1, 'IO1', () => `a command is executed ${executed} times`)
  await scene.awaitConvergence()
  absent!.crash('killed')
  absent!.start()
  await scene.elect()
  await scene.awaitConvergence()
}

function baseOf(node: SimNode): number {
  return blocksOf(node)[0]!.first - 1
}
