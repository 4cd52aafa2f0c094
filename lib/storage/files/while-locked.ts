// Takes the lock of a data directory without opening its log. LevelDB follows a link named LOCK: an empty database
// elsewhere whose LOCK links to that of the directory takes the lock and touches nothing else.
import { access, constants, mkdir, open, symlink } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { exists } from '../../base/process/absent-files.ts'
import { LevelDatabase } from '../leveldb/level-database.ts'
import { OpenError, toOpenError } from '../log/errors.ts'

/**
 * Holds the lock while `use` runs, so that no node starts meanwhile. The empty database is created in `scratch`.
 * @throws OpenError `locked` with the message `inUse` if a running process has the lock
 */
export async function whileLocked<T>(
  directory: string,
  scratch: string,
  inUse: string,
  use: () => Promise<T>
): Promise<T> {
  const lock = resolve(directory, 'log', 'LOCK')
  if (!(await exists(lock)) || (await isOnReadOnlyDisk(lock))) return use()
  // Only administrators of Windows may create links. There, LevelDB cannot lock a file that is open for writing.
  const isWindows = process.platform === 'win32'
  const locking = isWindows ? open(lock, 'r+') : openLinked(lock, join(scratch, 'lock'))
  const holder = await locking.catch((error: Error) => {
    const fault = toOpenError(directory, error)
    throw isWindows || fault.fault === 'locked' ? new OpenError('locked', inUse, error) : fault
  })
  try {
    return await use()
  } finally {
    await holder.close()
  }
}

async function openLinked(lock: string, directory: string): Promise<LevelDatabase> {
  await mkdir(directory)
  await symlink(lock, join(directory, 'LOCK'))
  const level = new LevelDatabase(directory)
  await level.open()
  return level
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
