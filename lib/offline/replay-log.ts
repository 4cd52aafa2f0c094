// Executes the records of a log on a key-value state, as a node does.
import { UsageError } from '../base/errors/usage-error.ts'
import { toPromise } from '../base/process/to-promise.ts'
import type { LogId } from '../raft/types.ts'
import { KvMachine, kvDefaults } from '../state/kv/kv-machine.ts'
import { ReplicatedMachine } from '../state/replicated-machine.ts'
import type { SnapshotSource } from '../storage/snapshot.ts'
import type { TakeBlocks } from './rewrite-log.ts'
import type { StateLocation } from './state-directory.ts'

const flushBytes = 33_554_432
/** A flush can begin only between two calls of `apply`, and a tiny step of an index changes much of the state. */
const applyBlocksMax = 32
const pieceBytes = 1_048_576

/**
 * Opens the state and applies all blocks that `forEachBatch` gives; it can ask for the revision in between. Everything
 * is flushed when this resolves. Close the machine.
 */
export async function replayLog(
  { rows, env }: StateLocation,
  forEachBatch: (take: TakeBlocks, revision: () => number, store: KvMachine) => Promise<void>
): Promise<ReplicatedMachine> {
  const store = new KvMachine(rows(), env, { ...kvDefaults, isOffline: true })
  const machine = new ReplicatedMachine(store)
  const flush = (): Promise<LogId> => toPromise<LogId>(done => machine.flush(done))
  const apply: TakeBlocks = async blocks => {
    await toPromise(done =>
      machine.apply(
        blocks,
        error => done(versionRefusal(machine) ?? error),
        () => {}
      )
    )
    if (store.unflushedBytes > flushBytes) await flush()
  }
  const take: TakeBlocks = async blocks => {
    for (const waiting = [...blocks]; waiting.length > 0; ) await apply(machine.takeBatch(waiting, applyBlocksMax))
  }
  try {
    await toPromise(done => machine.open(error => done(versionRefusal(machine) ?? error)))
    await forEachBatch(take, () => store.revision, store)
    if (machine.applied.index > 0) await flush()
    return machine
  } catch (error) {
    await toPromise(done => machine.close(done)).catch(() => {})
    throw error
  }
}

/** No further attempt of this release can succeed, so the error is one for the operator. */
function versionRefusal({ unsupportedVersion: needed, versionMax }: ReplicatedMachine): UsageError | null {
  if (needed === null) return null
  return new UsageError(
    `the data need machine version ${needed}, but this release supports only up to ${versionMax}: use a newer release`
  )
}

export async function* piecesOf(source: SnapshotSource): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < source.size; ) {
    const piece = await toPromise<Uint8Array>(done => source.read(at, pieceBytes, done))
    yield piece
    at += piece.length
  }
}
