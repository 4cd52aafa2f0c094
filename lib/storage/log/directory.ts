// Creates, renames and removes the directories of a data directory, durably.
import { mkdir } from 'node:fs'
import { join } from 'node:path'
import { type Done, type EagerDone, failCallback } from '../../base/env.ts'
import { type FileSystem, realFileSystem } from '../../base/process/file-system.ts'
import { canSyncDirectories, syncDirectory } from '../../base/process/sync-directory.ts'

const ownerOnly = 0o700

export interface Directory {
  /** Lists the names in the directory, sorted. */
  list(done: Done<readonly string[]>): void
  /** Creates a directory durably; no error when it exists. */
  create(name: string, done: Done): void
  /** Removes a directory with its content, or a file; no error when it does not exist. */
  remove(name: string, done: Done): void
  /** Renames a directory atomically and durably. Nothing may have the new name. */
  rename(from: string, to: string, done: Done): void
}

/** In the file system, readable by its owner only. Changes are durable when `done` is called. */
export class FileDirectory implements Directory {
  readonly #path: string
  readonly #fileSystem: FileSystem

  /** The directory must exist: see `makeDirectory`. */
  constructor(path: string, fileSystem = realFileSystem) {
    this.#path = path
    this.#fileSystem = fileSystem
  }

  list(done: Done<readonly string[]>): void {
    this.#fileSystem.readdir(this.#path, (error, names) =>
      error ? failCallback(done, error) : done(null, names.toSorted())
    )
  }

  create(name: string, done: Done): void {
    this.#fileSystem.mkdir(join(this.#path, name), error => {
      if (error !== null && error.code !== 'EEXIST') return done(error)
      syncDirectory(this.#path, done, this.#fileSystem)
    })
  }

  remove(name: string, done: Done): void {
    this.#fileSystem.rm(join(this.#path, name), error => {
      if (error) return done(error)
      syncDirectory(this.#path, done, this.#fileSystem)
    })
  }

  rename(from: string, to: string, done: Done): void {
    this.#fileSystem.rename(join(this.#path, from), join(this.#path, to), error => {
      if (error) return done(error)
      syncDirectory(this.#path, done, this.#fileSystem)
    })
  }
}

/** Creates the directory `path` and its missing parents, durably; no error when it exists. */
export function makeDirectory(path: string, done: Done): void {
  mkdir(path, { recursive: true, mode: ownerOnly }, (error, first) => {
    if (error) return done(error)
    if (first === undefined || !canSyncDirectories()) return done(null)
    syncUpwards(path, join(first, '..'), done)
  })
}

function syncUpwards(path: string, last: string, done: EagerDone): void {
  syncDirectory(path, error => {
    if (error || path === last) return done(error)
    syncUpwards(join(path, '..'), last, done)
  })
}

/** Returns a warning on a system that cannot sync directories; otherwise null. */
export function platformFinding(): string | null {
  if (canSyncDirectories()) return null
  return 'on Windows, use this node for development only: a power failure can lose its data'
}
