// Opens the state in a folder as a state machine, without the program that it belongs to: that of an application can be copied, but
// executes no commands.
import { join } from 'node:path'
import { StrettoError } from '../base/errors.ts'
import { realEnv } from '../base/process/real-env.ts'
import { toPromise } from '../base/process/to-promise.ts'
import type { LogId } from '../raft/types.ts'
import { applicationVersionMax } from '../state/application/command-execution.ts'
import { fromMemoryMachine, type StateContext } from '../state/application/in-memory-machine.ts'
import { isMemorySnapshot } from '../state/application/in-memory-snapshot.ts'
import { memoryStateName } from '../state/application/state-file.ts'
import { fromTableMachine } from '../state/application/table-machine-adapter.ts'
import { KvMachine } from '../state/kv/kv-machine.ts'
import type { StateMachine } from '../state/state-machine.ts'
import { AtomicStateFile } from '../storage/files/atomic-state-file.ts'
import { createStateFiles } from '../storage/files/state-files.ts'
import { isApplicationStream } from '../storage/rows/snapshot-stream.ts'

/** `tables` and `memory`: those of an application. */
export type MachineKind = 'key-value' | 'tables' | 'memory'

/** Not open yet. */
export function stateMachineOf(folder: string, kind: MachineKind): StateMachine {
  const env = realEnv()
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
    return fromMemoryMachine(machine, new AtomicStateFile(join(folder, memoryStateName)), env)
  }
  const store = createStateFiles(folder)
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

/** Restores the snapshot to the empty folder. */
export async function restoreState(folder: string, snapshot: AsyncIterable<Uint8Array>): Promise<RestoredSnapshot> {
  const pieces = snapshot[Symbol.asyncIterator]()
  let piece = await pieces.next()
  const kind = piece.done === true ? 'key-value' : kindOf(piece.value)
  const machine = stateMachineOf(folder, kind)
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

function kindOf(snapshot: Uint8Array): MachineKind {
  if (isMemorySnapshot(snapshot)) return 'memory'
  return isApplicationStream(snapshot) ? 'tables' : 'key-value'
}
