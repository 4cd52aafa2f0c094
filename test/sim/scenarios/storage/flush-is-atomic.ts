// A flush stores its entries and its log index together. Otherwise commands could be executed twice after a crash.

import type { DirectoryImage } from '../../../../lib/sim/disk/directory-image.ts'
import { keyValueMachines } from '../../../../lib/sim/node/machines.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { readEntryRow } from '../../../../lib/state/kv/table/entry-row.ts'
import { manifestName } from '../../../../lib/storage/lsm/manifest.ts'
import { entryKey, stateHeaderKey } from '../../../../lib/storage/rows/row-format.ts'
import { incrementsOf } from '../../../helpers/machine/increment-proposals.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'
import { rowsOnDisk } from '../../../helpers/sim/state-image.ts'

/** A follower is killed as soon as the entries of a flush are on its disk, and restarts. */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 152, nodes: 3, machine: keyValueMachines })
  for (let round = 0; round < 4; round++) {
    const leader = await scene.elect()
    const [follower] = scene.others(leader)
    const flushed = flushWatch(follower!.disk.states.get('state-1')!, 1 + round, round === 0)
    await scene.write(leader, incrementsOf(['a', 'b'], 1 + round))
    await scene.until('IX1', 'a flush is on the disk', flushed)
    // The first flush only creates the state.
    if (round > 0) {
      follower!.crash('killed')
      follower!.start()
      await scene.until('IX1', 'it starts', () => follower!.node !== null)
      check(follower!.node!.raft.status.logIntact, 'IA2', () => `the log of ${follower!.id} is reported as corrupt`)
    }
    await scene.awaitConvergence()
  }
}

/** Whether the state on disk has this version of a key, and with `withHead` also the log index. */
function flushWatch(state: DirectoryImage, version: number, withHead: boolean): () => boolean {
  let seen = state.files.get(manifestName)
  return () => {
    const manifest = state.files.get(manifestName)
    if (manifest === seen) return false
    seen = manifest
    const rows = rowsOnDisk(state)
    const row = rows.find(([key]) => key.equals(entryKey('a')))
    const isThere = row !== undefined && readEntryRow('a', row[1]).version === version
    return isThere && (!withHead || rows.some(([key]) => key.equals(stateHeaderKey)))
  }
}
