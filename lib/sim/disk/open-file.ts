// What a descriptor of the simulated file system refers to.
import type { SystemCallback } from '../../base/process/file-system.ts'
import type { FileImage } from './directory-image.ts'
import { type DriveAccess, type SimulatedDrive, systemError } from './disk-settings.ts'

export interface OpenFile {
  read(into: Uint8Array, position: number, done: SystemCallback<number>): void
  write(bytes: Uint8Array, position: number, done: SystemCallback<number>): void
  sync(done: SystemCallback): void
  close(done: SystemCallback): void
}

/** Makes the content of a file durable, or returns the error of the drive. */
export function syncImage(drive: SimulatedDrive, image: Pick<FileImage, 'sync' | 'failSync'>): Error | null {
  const error = drive.syncError()
  if (error === null) image.sync()
  else image.failSync()
  return error
}

function refuse(_bytes: Uint8Array, _position: number, done: SystemCallback<number>): void {
  done(systemError('EBADF', 'bad file descriptor'), 0)
}

export function openForWriting(file: FileImage, { drive, env, issued }: DriveAccess): OpenFile {
  return {
    read: refuse,
    write: (bytes, position, done) => {
      const error = drive.writeError()
      // A failed write has written a part of the bytes.
      file.write(error === null ? bytes : bytes.subarray(0, drive.random.below(bytes.length + 1)), position)
      drive.later(env, drive.writeMs, () => done(error, bytes.length))
      issued()
    },
    sync: done => drive.later(env, drive.syncMs, () => done(syncImage(drive, file))),
    close: done => done(null)
  }
}

/** The sync of a directory takes no time and does not fail: the changes of its names bear the delays and errors. */
export function openForSyncing(directory: { sync(): void }): OpenFile {
  return {
    read: refuse,
    write: refuse,
    sync: done => {
      directory.sync()
      done(null)
    },
    close: done => done(null)
  }
}
