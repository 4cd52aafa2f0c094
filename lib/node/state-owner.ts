// Refuses to open a state with a machine of another kind, which would not see it.
import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { StrettoError } from '../base/errors/errors.ts'
import { applicationMarkName } from '../state/application/state-file.ts'

/** @throws StrettoError if the directory has this file, of a machine of the other kind */
export function refuseState(directory: string, name: string, owner: string): void {
  if (!existsSync(join(directory, name))) return
  throw new StrettoError(
    'BAD_REQUEST',
    `${directory} holds the state of ${owner}: start this machine in an empty data directory`
  )
}

/**
 * For programs that read the directory while no node runs.
 * Without any command, a machine of another kind may take it over.
 */
export function markOwner(directory: string, isApplication: boolean): void {
  const mark = join(directory, applicationMarkName)
  if (isApplication) writeFileSync(mark, '')
  else rmSync(mark, { force: true })
}
