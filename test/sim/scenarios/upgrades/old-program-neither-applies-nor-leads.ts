// A node whose program does not support the machine version stores the log and votes, but does not execute commands or
// campaign.

import type { SimNode } from '../../../../lib/sim/node/sim-node.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { upgradableTallies } from '../../../helpers/sim/memory-machines.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * One of three nodes gets an older program. First its vote is needed, then it is alone, and finally it is upgraded
 * again.
 */
export async function scenario(): Promise<void> {
  for (let seed = 250; seed < 254; seed++) {
    const scene = new Scenario({ seed, nodes: 3, machine: upgradableTallies, versionMax: 1 })
    const { nodes } = scene.cluster
    await scene.elect()
    // For half of the seeds the state on disk contains the version entry, otherwise only the log does.
    const isFlushed = seed % 2 === 1
    for (const node of nodes) {
      if (!isFlushed) node.limits.flushAfterMs = node.limits.flushTimeRecordsAfterMs = Number.POSITIVE_INFINITY
      node.crash('killed')
      node.versionMax = 2
      node.start()
    }
    await scene.until('IU1', 'the version rises', () => nodes.every(node => node.replicated?.version === 2))
    if (isFlushed) await scene.pass(30_000)
    const leader = await scene.elect()
    const [old, other] = scene.others(leader) as [SimNode, SimNode]
    old.crash('killed')
    old.versionMax = 1
    old.start()
    await scene.until('IU2', 'it reports that', () =>
      scene.lines.some(line => line.startsWith(`${old.id}: machine version 2`))
    )
    const { applied } = old.node!
    for (let at = 0; at < 5; at++) await scene.write(leader)
    await scene.pass(500)
    check(old.node!.applied === applied, 'IU2', () => `it has applied ${old.node!.applied}, beyond ${applied}`)
    check(old.node!.raft.status.commit > applied, 'IU2', () => 'it does not store the log')
    leader.crash('killed')
    await scene.until('IU2', 'it votes for the other', () => other.node!.raft.status.role === 'leader')
    other.crash('killed')
    const { term } = old.node!.raft.status
    await scene.pass(5_000)
    leader.start()
    await scene.pass(20)
    const status = old.node!.raft.status
    check(status.role === 'follower', 'IU2', () => `it is a ${status.role}`)
    check(status.term === term || status.leader === leader.key, 'IU2', () => `it has raised the term to ${status.term}`)
    other.start()
    await scene.elect()
    old.crash('killed')
    old.versionMax = 2
    old.start()
    await scene.elect()
    await scene.awaitConvergence()
  }
}
