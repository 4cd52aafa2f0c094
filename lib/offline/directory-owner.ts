// Determines which kind of state machine a data directory belongs to.
import { toPromise } from '../base/process/to-promise.ts'
import { ownerOfCommands } from '../protocol/record.ts'
import { withLogDatabase } from '../storage/leveldb/create-database.ts'
import { definedMachineFormat } from '../storage/log/base-record.ts'
import { readFirstCommands } from '../storage/log/first-commands.ts'
import type { DirectoryCheck } from './check-directory.ts'

export const applicationNote = "the directory belongs to an application's own state machine"

export function isOfDefinedMachine({ base }: DirectoryCheck['log']): boolean {
  return base?.format === definedMachineFormat
}

/** True for an application's own state machine. Before it has saved a state, only its commands in the log show it. */
export async function isOfApplication({ log, state }: Pick<DirectoryCheck, 'log' | 'state'>): Promise<boolean> {
  if (isOfDefinedMachine(log) || state?.kind === 'embedded' || state?.kind === 'other') return true
  if (log.recovered === null || (state !== null && (state.applied?.index ?? 0) > 0)) return false
  const { index } = log.recovered.base
  const commands = await withLogDatabase(log.copy, level =>
    toPromise<Uint8Array | null>(done => readFirstCommands(level, index, done))
  )
  return commands !== null && ownerOfCommands(commands) === 'application'
}
