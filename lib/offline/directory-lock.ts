// Locks a data directory as a node does, so that none starts while a command works on it.
import { access, constants, mkdir, open, symlink } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { exists } from '../base/process/absent-files.ts'
import { LevelDatabase } from '../storage/leveldb/level-database.ts'
import { OpenError, toOpenError } from '../storage/log/errors.ts'
import { withTemporaryDirectory } from './temporary-directory.ts'

/** Holds the lock of the data directory while `use` runs, with a temporary directory. @throws OpenError `locked` */
export function withLock<T>(directory: string, use: (scratch: string) => Promise<T>): Promise<T> {
  return withTemporaryDirectory(async scratch => {
    const unlock = await holdLock(directory, scratch)
    try {
      return await use(scratch)
    } finally {
      await unlock()
    }
  })
}

/**
 * Takes the lock of the data directory, so that no node starts meanwhile; returns the function that releases it.
 * LevelDB follows a link named LOCK: an empty database elsewhere whose LOCK links to that of the directory takes the
 * lock and touches nothing else.
 * @throws OpenError `locked` if a running process has it
 */
async function holdLock(directory: string, scratch: string): Promise<() => Promise<void>> {
  const lock = resolve(directory, 'log', 'LOCK')
  if (!(await exists(lock)) || (await isOnReadOnlyDisk(lock))) return async () => {}
  // Only administrators of Windows may create links.
  if (process.platform === 'win32') return await holdOpen(directory, lock)
  const lockDirectory = join(scratch, 'lock')
  await mkdir(lockDirectory)
  await symlink(lock, join(lockDirectory, 'LOCK'))
  const level = new LevelDatabase(lockDirectory)
  try {
    await level.open()
  } catch (error) {
    const fault = toOpenError(directory, error as Error)
    throw fault.fault === 'locked' ? lockedError(directory, error) : fault
  }
  return () => level.close()
}

function lockedError(directory: string, cause: unknown): OpenError {
  return new OpenError('locked', `${directory} is in use by a live process: stop that node first`, cause)
}

/** On Windows, LevelDB cannot lock a file that another process has open for writing. */
async function holdOpen(directory: string, lock: string): Promise<() => Promise<void>> {
  try {
    const file = await open(lock, 'r+')
    return () => file.close()
  } catch (error) {
    throw lockedError(directory, error)
  }
}

/** No node can write there. After an error of a disk, Linux makes its file system read-only. */
async function isOnReadOnlyDisk(path: string): Promise<boolean> {
  try {
    await access(path, constants.W_OK)
    return false
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EROFS') return true
    throw error
  }
}
