// A corrupt state is discarded only when there is an intact one. Until then its node serves all readable rows.
import { Client } from '../../../../lib/client/kv-client.ts'
import { keyValueMachines } from '../../../../lib/sim/node/machines.ts'
import type { SimNode } from '../../../../lib/sim/node/sim-node.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { SimulatedCaller } from '../../../../lib/sim/workload/workload.ts'
import { corruptionMarker } from '../../../../lib/storage/rows/row-format.ts'
import { incrementsOf } from '../../../helpers/machine/increment-proposals.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'
import { alterRows } from '../../../helpers/sim/state-image.ts'

const keys = ['a', 'b', 'c']
const lost = 'b'

/** Corrupts only the row of this key on disk. */
function corruption(node: SimNode, key: string): void {
  const corrupt = alterRows([...node.disk.states.values()].at(-1)!, row => {
    return row[2] === 1 && row.subarray(3).toString() === key ? corruptionMarker : null
  })
  check(corrupt === 1, 'IX1', () => `${node.id} has no row of ${key}`)
}

/**
 * The same row is corrupt on each of three nodes, so that none can help another. Every key is read at every node, and
 * by a client that reaches all of them.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 281, nodes: 3, machine: keyValueMachines })
  const { cluster } = scene
  for (const { limits } of cluster.nodes) Object.assign(limits, { flushAfterMs: 200, logBytesMax: 1_024 })
  const leader = await scene.elect()
  for (let at = 1; at <= 20; at++) await scene.write(leader, incrementsOf(keys, at))
  await scene.pass(1_000)
  await scene.awaitConvergence()
  for (const node of cluster.nodes) node.crash('killed')
  for (const node of cluster.nodes) corruption(node, lost)
  for (const node of cluster.nodes) node.start()
  await scene.elect()
  const caller = new SimulatedCaller(cluster, 9)
  const connect = (nodes: readonly SimNode[]): Client =>
    new Client(
      caller.parts,
      nodes.map(({ parts }) => parts.address),
      { timeout: 1_000 }
    )
  const read = async (client: Client, key: string): Promise<string> => {
    let outcome = ''
    client.get(key, { consistency: 'stale' }).then(
      entry => void (outcome = entry?.value ?? 'none'),
      (error: { code: string }) => void (outcome = error.code)
    )
    await scene.until('IL5', 'a read is answered', () => outcome !== '')
    return outcome
  }
  const ofAllNodes = connect(cluster.nodes)
  await read(ofAllNodes, 'd')
  await scene.pass(2_000)
  for (let round = 0; round < 2; round++) {
    for (const key of keys) {
      const seen = await read(ofAllNodes, key)
      const expected = key === lost ? 'CORRUPT' : '20'
      check(seen === expected, 'ID4', () => `the cluster answers ${seen} for ${key}, not ${expected}`)
    }
    for (const node of cluster.nodes) {
      const others = scene.others(node).map(({ id }) => id)
      const reconnect = cluster.links.cut([caller.host], others)
      for (const key of keys) {
        const expected = key === lost ? 'CORRUPT' : '20'
        const seen = await read(connect([node]), key)
        check(seen === expected, 'ID4', () => `${node.id} answers ${seen} for ${key}, not ${expected}`)
      }
      reconnect()
    }
    await scene.pass(30_000)
  }
  await scene.write(await scene.elect(), incrementsOf(['d'], 21))
}
