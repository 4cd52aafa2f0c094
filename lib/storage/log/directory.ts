// The directories of a data directory. The simulator has its own implementation, which can lose and wipe them.
import { close, fsync, mkdir, open, readdir, rename, rm, stat } from 'node:fs'
import { join } from 'node:path'
import { type Done, failCallback } from '../../base/env.ts'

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

  /** The directory must exist: see `makeDirectory`. */
  constructor(path: string) {
    this.#path = path
  }

  list(done: Done<readonly string[]>): void {
    readdir(this.#path, (error, names) => (error ? failCallback(done, error) : done(null, names.toSorted())))
  }

  create(name: string, done: Done): void {
    mkdir(join(this.#path, name), { mode: ownerOnly }, error => {
      if (error !== null && error.code !== 'EEXIST') return done(error)
      syncDirectory(this.#path, done)
    })
  }

  remove(name: string, done: Done): void {
    rm(join(this.#path, name), { recursive: true, force: true }, error => {
      if (error) return done(error)
      syncDirectory(this.#path, done)
    })
  }

  rename(from: string, to: string, done: Done): void {
    rename(join(this.#path, from), join(this.#path, to), error => {
      if (error) return done(error)
      syncDirectory(this.#path, done)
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

function syncUpwards(path: string, last: string, done: Done): void {
  syncDirectory(path, error => {
    if (error || path === last) return done(error)
    syncUpwards(join(path, '..'), last, done)
  })
}

/** Windows refuses to sync a directory. */
export function canSyncDirectories(): boolean {
  return process.platform !== 'win32'
}

/** Returns a warning on a system that cannot sync directories; otherwise null. */
export function platformFinding(): string | null {
  if (canSyncDirectories()) return null
  return 'on Windows, use this node for development only: a power failure can lose its data'
}

/** Makes the names in a directory durable, where the system can do that. */
export function syncDirectory(path: string, done: Done): void {
  if (!canSyncDirectories()) return stat(path, error => done(error))
  open(path, 'r', (error, fd) => {
    if (error) return done(error)
    fsync(fd, error => close(fd, closed => done(error ?? closed ?? null)))
  })
}
