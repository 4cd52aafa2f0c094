// Leases expire also if all nodes restart repeatedly. Cluster time that only the leader knows would be lost each time,
// and a lease could last for ever.
import { Client } from '../../../../lib/client/kv-client.ts'
import { keyValueMachines } from '../../../../lib/sim/node/machines.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { SimulatedCaller } from '../../../../lib/sim/workload/workload.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

const ttl = 6_000
/** The cluster time of each run that a restart may lose. */
const lostMsMax = 1_300

/** After one put nothing is written any more. All nodes lose power 2.5 s after each election, for 10 s. */
export async function scenario(): Promise<void> {
  for (const nodes of [1, 3]) {
    const scene = new Scenario({ seed: 133, nodes, machine: keyValueMachines })
    const { cluster } = scene
    const hasLease = (): boolean => cluster.nodes.some(({ replicated }) => (replicated?.inner.dueAt ?? 0) < Infinity)
    await scene.elect()
    const inForce = (): boolean => cluster.nodes.every(({ replicated }) => (replicated?.version ?? 0) >= 2)
    await scene.until('IU1', 'version 2 is in force', inForce)
    const caller = new SimulatedCaller(cluster, 1)
    const store = new Client<string>(caller.parts, cluster.endpoints)
    let written = false
    store.put('k', 'v', { ttl }).then(
      () => void (written = true),
      (error: Error) => cluster.fail(error)
    )
    await scene.until('IL5', 'a write is answered', () => written)
    void store.close()
    let ledMs = 0
    for (let counted = 0; hasLease(); counted += 2_500 - lostMsMax) {
      check(counted <= ttl, 'IF1', () => `${nodes} nodes: a lease of ${ttl} ms exists after ${ledMs} ms with a leader`)
      await scene.pass(2_500)
      ledMs += 2_500
      for (const node of cluster.nodes) node.crash('power')
      await scene.pass(10_000)
      for (const node of cluster.nodes) node.start()
      await scene.elect()
      await scene.awaitConvergence()
    }
    check(ledMs >= ttl - 2_500, 'IF1', () => `${nodes} nodes: a lease of ${ttl} ms has ended after ${ledMs} ms`)
  }
}
