// A repair takes the rows that a majority has: the state of the member that is asked first may differ unnoticed.
import { StrettoError } from '../../../../lib/base/errors/errors.ts'
import { keyValueMachines } from '../../../../lib/sim/node/machines.ts'
import type { SimNode } from '../../../../lib/sim/node/sim-node.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { entryAt } from '../../../../lib/state/kv/table/entry-row.ts'
import { corruptionMarker, withChecksum } from '../../../../lib/storage/rows/row-format.ts'
import { incrementsOf } from '../../../helpers/machine/increment-proposals.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'
import { alterRows, rowsOnDisk } from '../../../helpers/sim/state-image.ts'

const keys = ['a', 'b', 'c']

/** Of five nodes, one has a wrong value for a key, with a right checksum, and another one has lost its row. */
export async function scenario(): Promise<void> {
  for (let seed = 290; seed < 293; seed++) {
    const scene = new Scenario({ seed, nodes: 5, machine: keyValueMachines })
    const { cluster } = scene
    for (const { limits } of cluster.nodes) Object.assign(limits, { flushAfterMs: 200 })
    const leader = await scene.elect()
    for (let at = 1; at <= 20; at++) await scene.write(leader, incrementsOf(keys, at))
    await scene.pass(1_000)
    await scene.awaitConvergence()
    const followers = scene.others(leader)
    const [wrong, corrupt] = [followers[0]!, followers.at(-1)!]
    changeRow(wrong, (key, row) => {
      const changed = Buffer.from(row)
      changed[entryAt.value] = 0x39
      return withChecksum(key, changed)
    })
    changeRow(corrupt, () => corruptionMarker)
    await scene.until('IL3', 'it takes part again', () => corrupt.node !== null)
    corrupt.node!.reportStateCorruption(new StrettoError('CORRUPT', 'a corrupt row'))
    const repaired = (): boolean => scene.lines.some(line => line.includes('the state has been repaired'))
    await scene.until('IL3', 'its state is repaired', repaired, 30_000)
    const [, row] = rowsOnDisk([...corrupt.disk.states.values()].at(-1)!).find(([key]) => isChanged(key))!
    const value = row.toString('latin1', entryAt.value, entryAt.value + 2)
    check(value === '20', 'IA3', () => `${corrupt.id} has ${value}, not 20`)
    check(corrupt.snapshots === 0, 'ID4', () => 'the whole state was replaced')
  }
}

function isChanged(key: Buffer): boolean {
  return key[2] === 1 && key.subarray(3).toString() === 'b'
}

/** Changes the row of the key `b` on the disk of a node while it does not run. */
function changeRow(node: SimNode, change: (key: Buffer, row: Buffer) => Uint8Array): void {
  node.crash('killed')
  const count = alterRows([...node.disk.states.values()].at(-1)!, (key, row) => {
    return isChanged(key) ? change(key, row) : null
  })
  check(count === 1, 'IX1', () => `${count} rows were changed`)
  node.start()
}
