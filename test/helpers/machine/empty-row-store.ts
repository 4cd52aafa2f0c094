// A store of rows on a simulated disk without faults, for a machine that runs without a node.
import type { Env } from '../../../lib/base/env.ts'
import { Random } from '../../../lib/base/random.ts'
import { DirectoryImage } from '../../../lib/sim/disk/directory-image.ts'
import { healthyDisk, noFaults, SimulatedDrive } from '../../../lib/sim/disk/disk-settings.ts'
import { SimTableDirectory } from '../../../lib/sim/disk/sim-table-directory.ts'
import { StepRunner } from '../../../lib/storage/lsm/step-runner.ts'
import { RowStore } from '../../../lib/storage/rows/row-store.ts'

export function emptyRowStore(env: Env): RowStore {
  const drive = new SimulatedDrive({ ...healthyDisk }, noFaults(), new Random(0, 'disk'), () => 0)
  const parts = { image: new DirectoryImage(), drive, alive: () => true, issued() {}, took() {} }
  return new RowStore({
    env,
    directory: () => new SimTableDirectory(parts),
    runner: directory => new StepRunner(directory, turn => env.defer(turn))
  })
}
