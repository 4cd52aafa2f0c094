// Uses backups: `verify` restores one to a temporary directory and compares it, `restore` creates a
// new cluster from one.
import { createHash } from 'node:crypto'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { StrettoError } from '../base/errors/errors.ts'
import { toPromise } from '../base/process/to-promise.ts'
import type { CommandOwner } from '../protocol/record.ts'
import type { NodeId } from '../raft/types.ts'
import type { StateMachine } from '../state/state-machine.ts'
import type { BackupKeys } from '../storage/backup/encryption.ts'
import type { SnapshotSource } from '../storage/snapshot.ts'
import { readBackup } from './backup-file.ts'
import { checkState } from './check-state.ts'
import { type MemberFacts, membersOf } from './inspect.ts'
import { createClusterWith, type InitialMember, type NewCluster } from './new-cluster.ts'
import { restoreState, stateIn, stateMachineOf } from './state-directory.ts'
import { withTemporaryDirectory } from './temporary-directory.ts'

/** Field names are a contract: `stretto snapshot verify -o json`. */
interface VerifiedBackup {
  readonly file: string
  readonly clusterId: string
  /** Whose state it is. */
  readonly machine: CommandOwner
  /** Milliseconds since 1970. */
  readonly madeAt: number
  readonly index: number
  readonly term: number
  readonly revision: number
  readonly machineVersion: number
  readonly members: readonly MemberFacts[]
  readonly sessions: number
  /** Number of rows in the tables of an application; 0 for a state in memory. */
  readonly keys: number
  readonly bytes: number
  /** SHA-256 of the file without its encryption. */
  readonly fingerprint: string
}

/** @throws StrettoError CORRUPT if the backup is truncated or altered, or if the restored state differs from it */
export async function verifyBackup(file: string, keys?: BackupKeys): Promise<VerifiedBackup> {
  const { header, fingerprint, snapshot } = await readBackup(file, keys)
  return withTemporaryDirectory(async scratch => {
    const name = 'state'
    const restored = join(scratch, 'restored')
    const directory = join(restored, name)
    await mkdir(directory, { recursive: true })
    const { last, kind } = await restoreState(stateIn(directory), snapshot())
    const again = await measure(stateMachineOf(stateIn(directory), kind))
    if (last.index !== header.last.index || last.term !== header.last.term) throw differs('ends at another record')
    if (again.size !== header.size || again.hash !== header.hash) throw differs('is not what was saved')
    const state = await checkState(restored, name, scratch)
    if (!state.isSound || state.sidecar === null) throw differs(`is not sound: ${state.findings[0]}`)
    const { clusterId, madeAt, machineVersion, size, membership } = header
    return {
      file,
      clusterId,
      machine: state.kind === 'key-value' ? state.kind : 'application',
      madeAt,
      ...last,
      revision: state.revision,
      machineVersion,
      members: membersOf(membership),
      sessions: state.sidecar.sessions.length,
      keys: state.rows['entries'] ?? 0,
      bytes: size,
      fingerprint
    }
  })
}

function differs(how: string): StrettoError {
  return new StrettoError('CORRUPT', `the backup was restored as a test, and the state ${how}`)
}

async function measure(machine: StateMachine): Promise<{ readonly size: number; readonly hash: number }> {
  await toPromise(done => machine.open(error => done(error)))
  try {
    const source = await toPromise<SnapshotSource | null>(done => machine.snapshot(done))
    if (source === null) throw differs('is empty')
    const { size, hash } = source
    source.close()
    return { size, hash }
  } finally {
    await toPromise(done => machine.close(done))
  }
}

/** The member of a new cluster whose data directory a restore creates. */
export interface RestoredMember {
  readonly id: NodeId
  readonly directory: string
  /** Node id -> `host:port`: all members of the new cluster. */
  readonly cluster: ReadonlyMap<NodeId, string>
  readonly withoutUsers?: boolean
  /** The new cluster runs beside the old one, and never takes its continuous backup over. */
  readonly isCopy?: boolean
}

interface RestoreOptions extends RestoredMember {
  /** The path of the backup, or a function that receives it and returns its path. */
  readonly file: string | (() => Promise<string>)
  readonly keys?: BackupKeys
}

/**
 * Each member of the new cluster is restored from the same file with the same list: cluster id and incarnations are
 * computed from both, so that the members agree without communication. For that reason a directory is restored only
 * once; a member that is lost later is replaced, since a second directory with its name would not know what the first
 * has acknowledged.
 */
export function restoreBackup(options: RestoreOptions): Promise<NewCluster> {
  const { file, keys, id, directory, withoutUsers = false, isCopy = false } = options
  return createClusterWith(directory, async () => {
    // A large file takes long to receive and to read. By now an interruption leaves a trace, which keeps a node from
    // starting empty.
    const { header, fingerprint, snapshot } = await readBackup(typeof file === 'string' ? file : await file(), keys)
    return {
      id,
      initialMembers: membersFrom(fingerprint, options),
      snapshot: snapshot(),
      origin: { cluster: header.clusterId, index: header.last.index, replaces: isCopy ? [] : [header.clusterId] },
      users: withoutUsers ? 'removed' : 'kept'
    }
  })
}

/** `content` names what all members begin with. */
export function membersFrom(
  content: string,
  { cluster, withoutUsers = false, isCopy = false }: RestoredMember
): InitialMember[] {
  const list = [...cluster].map(([node, address]) => `${node}=${address}`).toSorted()
  // Each variant has another state, and so needs another cluster id. A copy with the id of a restored cluster would
  // also count as the owner of that cluster's backup.
  const variant = [...(withoutUsers ? ['without users'] : []), ...(isCopy ? ['copy'] : [])]
  return [...cluster].map(([node, address]): InitialMember => {
    const text = [content, node, ...list, ...variant].join('\n')
    return { id: node, address, incarnation: createHash('sha256').update(text).digest('hex').slice(0, 16) }
  })
}
