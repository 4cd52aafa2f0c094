// Syncs a directory: until then, a power failure can undo the creation, renaming or removal of its files.
import { stat } from 'node:fs'
import type { EagerDone } from '../env.ts'
import { realFileSystem } from './file-system.ts'

/** Windows refuses to sync a directory. */
export function canSyncDirectories({ platform } = realFileSystem): boolean {
  return platform !== 'win32'
}

/** Makes the names in a directory durable, where the system can do that. */
export function syncDirectory(path: string, done: EagerDone, fileSystem = realFileSystem): void {
  if (!canSyncDirectories(fileSystem)) return stat(path, error => done(error))
  fileSystem.open(path, fileSystem.flags.O_RDONLY, (error, fd) => {
    if (error) return done(error)
    fileSystem.fsync(fd, error => fileSystem.close(fd, closed => done(error ?? closed ?? null)))
  })
}
