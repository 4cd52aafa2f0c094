// A node's data is usually in DIR/ID, so it is easy to give DIR where DIR/ID is meant, or the reverse. No empty cluster
// begins in one of the two if the other holds a node with the same id and the same kind of state machine.
import { existsSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { usageError } from '../../base/errors/usage-error.ts'
import type { NodeId } from '../../raft/types.ts'
import { applicationMarkName } from '../../state/application/state-file.ts'
import type { KindName } from '../../state/machine-kind.ts'
import { memberIn, statesIn } from '../../storage/files/directory-contents.ts'

/** The kinds that the marks of a data directory show. */
type StoredMachineKind = 'key-value' | 'application' | 'defined'

/** Called before an empty cluster begins in `dataDir`. @throws UsageError */
export function refuseWrongLevel(dataDir: string, id: NodeId, kind: KindName): void {
  const stored = kind === 'key-value' || kind === 'defined' ? kind : 'application'
  const adjacent = [join(dataDir, id), ...(basename(dataDir) === id ? [dirname(dataDir)] : [])]
  const found = adjacent.find(directory => machineKindIn(directory, id) === stored)
  if (found === undefined) return
  throw usageError`the data of ${id} is in ${found}, not in ${dataDir}: start ${id} with that --data-dir, or choose one elsewhere for a new, empty cluster`
}

/** Null unless the directory holds the data of this node. */
function machineKindIn(directory: string, id: NodeId): StoredMachineKind | null {
  const member = memberIn(directory)
  if (member?.id !== id) return null
  if (member.isDefinedMachine === true) return 'defined'
  return statesIn(directory).some(state => existsSync(join(state, applicationMarkName))) ? 'application' : 'key-value'
}
