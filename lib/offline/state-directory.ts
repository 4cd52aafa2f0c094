// Opens a stored state as a state machine, without the application that it belongs to. An application's state can then
// be copied, but executes no commands.
import { join } from 'node:path'
import type { Env } from '../base/env.ts'
import { StrettoError } from '../base/errors.ts'
import { realEnv } from '../base/process/real-env.ts'
import { toPromise } from '../base/process/to-promise.ts'
import type { LogId } from '../raft/types.ts'
import { applicationVersionMax } from '../state/application/command-execution.ts'
import { fromMemoryMachine } from '../state/application/in-memory-machine.ts'
import { isMemorySnapshot } from '../state/application/in-memory-snapshot.ts'
import type { StateContext } from '../state/application/memory-machine.ts'
import { memoryStateName, type StateFile } from '../state/application/state-file.ts'
import { fromTableMachine } from '../state/application/table-machine-adapter.ts'
import { KvMachine } from '../state/kv/kv-machine.ts'
import type { StateMachine } from '../state/state-machine.ts'
import { AtomicStateFile } from '../storage/files/atomic-state-file.ts'
import { createStateFiles } from '../storage/files/state-files.ts'
import { type Directory, FileDirectory } from '../storage/log/directory.ts'
import type { RowStore } from '../storage/rows/row-store.ts'
import { isApplicationStream } from '../storage/rows/snapshot-stream.ts'

/** `tables` and `memory`: those of an application. */
export type MachineKind = 'key-value' | 'tables' | 'memory'

/** The files of one state, in a real directory or on a simulated disk. */
export interface StateLocation {
  readonly env: Env
  readonly rows: () => RowStore
  /** Opens the state file of a machine in memory. */
  readonly file: () => StateFile
}

/** A directory that holds states. */
export interface StateDisk {
  readonly directory: Directory
  readonly state: (name: string) => StateLocation
}

export function stateIn(directory: string): StateLocation {
  const file = (): StateFile => new AtomicStateFile(join(directory, memoryStateName))
  return { env: realEnv(), rows: () => createStateFiles(directory), file }
}

export function stateDiskIn(path: string): StateDisk {
  return { directory: new FileDirectory(path), state: name => stateIn(join(path, name)) }
}

/** Creates an empty state directory, in place of what an interrupted attempt may have left. */
export async function emptyStateOn({ directory, state }: StateDisk, name: string): Promise<StateLocation> {
  await toPromise(done => directory.remove(name, done))
  await toPromise(done => directory.create(name, done))
  return state(name)
}

/** Creates the machine without opening it. */
export function stateMachineOf({ env, rows, file }: StateLocation, kind: MachineKind): StateMachine {
  if (kind === 'memory') {
    let state: Uint8Array = new Uint8Array()
    // It accepts the form of any version, and saves the state in the form in which it was loaded.
    const machine = {
      ...withoutProgram,
      version: applicationVersionMax,
      save: () => state,
      load(bytes: Uint8Array, context?: StateContext): void {
        state = bytes
        machine.version = context!.version
      }
    }
    return fromMemoryMachine(machine, file(), env)
  }
  const store = rows()
  return kind === 'tables' ? fromTableMachine(withoutProgram, store, env) : new KvMachine(store, env)
}

const refuse = (): never => {
  throw new StrettoError('BAD_REQUEST', 'only the program of the application can execute commands')
}
const withoutProgram = { apply: refuse, query: refuse }

export interface RestoredSnapshot {
  /** The last record that it contains. */
  readonly last: LogId
  readonly kind: MachineKind
}

/** Restores the snapshot to the empty directory. */
export async function restoreState(
  location: StateLocation,
  snapshot: AsyncIterable<Uint8Array>
): Promise<RestoredSnapshot> {
  const pieces = snapshot[Symbol.asyncIterator]()
  let piece = await pieces.next()
  const kind = piece.done === true ? 'key-value' : machineKindOf(piece.value)
  const machine = stateMachineOf(location, kind)
  try {
    const sink = machine.restore()
    for (; piece.done !== true; piece = await pieces.next()) {
      const bytes = piece.value
      await toPromise(done => sink.write(bytes, done))
    }
    const { last } = await toPromise<{ readonly last: LogId }>(done => sink.end(done))
    return { last, kind }
  } finally {
    await pieces.return?.()
    await toPromise(done => machine.close(done)).catch(() => {})
  }
}

/** @param snapshot - Its first piece. */
export function machineKindOf(snapshot: Uint8Array): MachineKind {
  if (isMemorySnapshot(snapshot)) return 'memory'
  return isApplicationStream(snapshot) ? 'tables' : 'key-value'
}
