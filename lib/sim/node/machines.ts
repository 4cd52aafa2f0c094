// The state machines of simulated nodes: the key-value machine on a simulated disk, or a user's own.
import type { EagerDone, Env } from '../../base/env.ts'
import type { NodeId } from '../../raft/types.ts'
import type { StateFile } from '../../state/application/state-file.ts'
import type { AuthTable } from '../../state/kv/auth/auth-table.ts'
import type { RetentionPolicy } from '../../state/kv/history/retention.ts'
import { KvMachine } from '../../state/kv/kv-machine.ts'
import type { StateMachine } from '../../state/state-machine.ts'
import type { RowStore } from '../../storage/rows/row-store.ts'

/** What a machine is created from. The state and the file outlive it. */
interface MachineParts {
  /** The node that runs it. */
  readonly node: NodeId
  readonly env: Env
  /** The state in its directory, not open yet. */
  readonly store: RowStore
  /** There is disk space for what the node can do without. */
  readonly hasAmpleSpace: () => boolean
  readonly stateFile: StateFile
}

export interface SimMachine {
  readonly machine: StateMachine
  readonly revision: () => number
  /** Lowest revision that can still be read. */
  readonly compactedRevision?: () => number
  /** The revision to compact at under this retention policy. */
  readonly revisionToCompactAt?: (policy: RetentionPolicy, done: EagerDone<number>) => void
  readonly users?: () => AuthTable
  /** A command whose result differs between two nodes, with both results; null if none is known. */
  readonly difference?: () => string | null
}

export type MakeMachine = (parts: MachineParts) => SimMachine

export const keyValueMachines: MakeMachine = ({ store, hasAmpleSpace, env }) => {
  const machine = new KvMachine(store, env, {
    tableBytesMax: 1_048_576,
    cleanCacheBytesMax: 262_144,
    // Each scan that waits for its client is suspended by the next one, or by a flush.
    scanBytesMax: 0,
    hasHistorySpace: done => done(hasAmpleSpace())
  })
  return {
    machine,
    revision: () => machine.revision,
    compactedRevision: () => machine.compactedRevision,
    revisionToCompactAt: (policy, done) => machine.revisionToCompactAt(policy, done),
    users: () => machine.auth
  }
}
