// Finds and removes partial files and directories of killed processes. Their names end with the process id.
import { readdir, rm } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'

/**
 * True if `name` is `start` followed by the id of a dead process, or of this process, which has not
 * created its file yet.
 */
export function isAbandoned(name: string, start: string): boolean {
  const id = name.startsWith(start) ? name.slice(start.length) : ''
  return /^[1-9]\d*$/.test(id) && (Number(id) === process.pid || !isRunning(Number(id)))
}

/** @param start - The path up to the process id. What cannot be removed stays. */
export async function removeAbandoned(start: string): Promise<void> {
  await removeEntries(dirname(start), name => isAbandoned(name, basename(start)))
}

/** Removes only the content of the abandoned directories, and returns their paths. */
export async function emptyAbandoned(start: string): Promise<string[]> {
  const entries = await readdir(dirname(start), { withFileTypes: true }).catch(() => [])
  const abandoned = entries.filter(entry => entry.isDirectory() && isAbandoned(entry.name, basename(start)))
  const paths = abandoned.map(({ name }) => join(dirname(start), name))
  for (const path of paths) await removeEntries(path, () => true)
  return paths
}

async function removeEntries(directory: string, isRemoved: (name: string) => boolean): Promise<void> {
  for (const name of (await readdir(directory).catch(() => [])).filter(isRemoved))
    await rm(join(directory, name), { recursive: true, force: true }).catch(() => {})
}

/** Signal 0 only tests whether the process exists; that of another user refuses it. */
function isRunning(id: number): boolean {
  try {
    return process.kill(id, 0)
  } catch (error) {
    return (error as NodeJS.ErrnoException).code !== 'ESRCH'
  }
}
