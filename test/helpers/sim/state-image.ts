// Reads and changes the state on a simulated disk from outside of its node, in no time.
import type { Env } from '../../../lib/base/env.ts'
import { Random } from '../../../lib/base/random.ts'
import type { DirectoryImage } from '../../../lib/sim/disk/directory-image.ts'
import { healthyDisk, noFaults, SimulatedDrive } from '../../../lib/sim/disk/disk-settings.ts'
import { SimTableDirectory } from '../../../lib/sim/disk/sim-table-directory.ts'
import { RowBatch } from '../../../lib/storage/lsm/batch.ts'
import { StepRunner } from '../../../lib/storage/lsm/step-runner.ts'
import { Tree } from '../../../lib/storage/lsm/tree.ts'

type Row = readonly [key: Buffer, value: Buffer]

/** All rows, in order. The node may run. */
export function rowsOnDisk(image: DirectoryImage): Row[] {
  const { tree } = openTree(image, false)
  return rowsOf(tree)
}

/**
 * Gives each row the value that `alter` returns, null to leave it. The node must not run. The checksums of the files
 * are right afterwards, so only the row itself can tell of the corruption. Returns how many rows have changed.
 */
export function alterRows(image: DirectoryImage, alter: (key: Buffer, value: Buffer) => Uint8Array | null): number {
  const { tree, turns } = openTree(image, true)
  const batch = new RowBatch()
  let count = 0
  for (const [key, value] of rowsOf(tree)) {
    const altered = alter(key, value)
    if (altered === null) continue
    batch.put(key, altered)
    count++
  }
  tree.write(batch, true, error => {
    if (error !== null) throw error
  })
  // Each turn may add others.
  for (const turn of turns) turn()
  return count
}

/** A copy with one flipped bit in the middle. */
export function withFlippedBit(value: Uint8Array): Uint8Array {
  const altered = new Uint8Array(value)
  altered[altered.length >> 1]! ^= 4
  return altered
}

function openTree(image: DirectoryImage, writes: boolean) {
  const turns: (() => void)[] = []
  const later = (turn: () => void): void => void turns.push(turn)
  const env: Pick<Env, 'after'> = {
    after: (_ms, wake) => {
      later(wake)
      return () => {}
    }
  }
  const { openedBy } = image
  const drive = new SimulatedDrive({ ...healthyDisk }, noFaults(), new Random(1), () => 0)
  const directory = new SimTableDirectory({ image, drive, alive: () => writes, issued: () => {}, took: () => {} })
  if (!writes) image.openedBy = openedBy
  return { tree: new Tree({ directory, runner: new StepRunner(directory, later), env }), turns }
}

function rowsOf(tree: Tree): Row[] {
  const view = tree.view()
  const cursor = view.cursor({ from: null, to: null }, false)
  const rows: Row[] = []
  while (cursor.next()) rows.push([Buffer.from(cursor.key), Buffer.from(cursor.value)])
  view.close()
  return rows
}
