// The system calls of one process on a simulated data directory. Nothing is durable until the caller has synced it.
//
// Paths are relative to the data directory. The only file directly in it has the metadata slots, and the files in its
// subdirectories are written from scratch and read as a whole.
import { basename, dirname } from 'node:path'
import { assert } from '../../base/assert.ts'
import { failCallback } from '../../base/env.ts'
import type { FileSystem, SystemCallback } from '../../base/process/file-system.ts'
import type { DataDirectoryImage } from './data-directory-image.ts'
import { type DriveAccess, type SimulatedDrive, systemError } from './disk-settings.ts'
import { type OpenFile, openForSyncing, openForWriting } from './open-file.ts'
import { OpenSlotFile } from './sim-slots.ts'

interface SimFileSystemParts extends Omit<DriveAccess, 'drive'> {
  readonly image: DataDirectoryImage
  readonly drives: Readonly<Record<'states' | 'slots' | 'directory', SimulatedDrive>>
  /** Called when the disk has refused to remove a directory. The next start of the node removes it. */
  readonly removalRejected: () => void
}

const root = '.'

/** The simulator's implementation of `FileSystem`. It is Linux on every computer, so that seeds give the same runs. */
export class SimFileSystem implements FileSystem {
  readonly platform = 'linux'
  readonly flags = { O_RDONLY: 0, O_WRONLY: 1, O_RDWR: 2, O_CREAT: 0x40, O_EXCL: 0x80, O_TRUNC: 0x200, O_DSYNC: 0x1000 }
  readonly #parts: SimFileSystemParts
  readonly #open = new Map<number, OpenFile>()
  #lastDescriptor = 0

  constructor(parts: SimFileSystemParts) {
    this.#parts = parts
  }

  open(path: string, flags: number, done: SystemCallback<number>): void {
    const { image, drives, alive } = this.#parts
    if (!alive()) return
    const directory = path === root ? image : image.stateFiles.get(path)
    if (directory !== undefined) return done(null, this.#descriptorOf(openForSyncing(directory)))
    if (flags === this.flags.O_RDONLY) return this.#fail(drives.directory, missing(path), done)
    if (dirname(path) === root) this.#openSlots(path, flags, done)
    else this.#createFile(path, flags, done)
  }

  #openSlots(path: string, flags: number, done: SystemCallback<number>): void {
    const { image, drives } = this.#parts
    if (!image.slots.exists) {
      if ((flags & this.flags.O_CREAT) === 0) return failCallback(done, missing(path))
      const error = drives.slots.writeError()
      if (error !== null) return this.#fail(drives.slots, error, done)
      image.createSlots()
    }
    const syncsWrites = (flags & this.flags.O_DSYNC) !== 0
    const file = new OpenSlotFile({ ...this.#parts, image: image.slots, drive: drives.slots, syncsWrites })
    done(null, this.#descriptorOf(file))
  }

  #createFile(path: string, flags: number, done: SystemCallback<number>): void {
    const { image, drives } = this.#parts
    const { O_WRONLY, O_CREAT, O_TRUNC } = this.flags
    assert(flags === (O_WRONLY | O_CREAT | O_TRUNC), 'a file of a state is written from scratch', { flags })
    const file = image.stateFiles.get(dirname(path))?.create(basename(path))
    if (file === undefined) return this.#fail(drives.states, missing(path), done)
    done(null, this.#descriptorOf(openForWriting(file, { ...this.#parts, drive: drives.states })))
  }

  #descriptorOf(file: OpenFile): number {
    this.#open.set(++this.#lastDescriptor, file)
    return this.#lastDescriptor
  }

  /** Returns null after the end of the process, whose calls have no effect and no answer. */
  #fileOf(fd: number): OpenFile | null {
    const file = this.#open.get(fd)
    assert(file !== undefined, 'a descriptor is used only while it is open', { fd })
    return this.#parts.alive() ? file : null
  }

  close(fd: number, done: SystemCallback): void {
    const file = this.#fileOf(fd)
    this.#open.delete(fd)
    file?.close(done)
  }

  read(fd: number, into: Uint8Array, position: number, done: SystemCallback<number>): void {
    this.#fileOf(fd)?.read(into, position, done)
  }

  write(fd: number, bytes: Uint8Array, position: number, done: SystemCallback<number>): void {
    this.#fileOf(fd)?.write(bytes, position, done)
  }

  fsync(fd: number, done: SystemCallback): void {
    this.#fileOf(fd)?.sync(done)
  }

  /** It differs from `fsync` only in the times of a file, which are not simulated. */
  fdatasync(fd: number, done: SystemCallback): void {
    this.fsync(fd, done)
  }

  readFile(path: string, done: SystemCallback<Uint8Array>): void {
    const { image, drives, env } = this.#parts
    drives.states.later(env, drives.states.readMs, () => {
      const file = image.stateFiles.get(dirname(path))?.files.get(basename(path))
      if (file === undefined) return failCallback(done, missing(path))
      const error = drives.states.readError()
      if (error === null) done(null, new Uint8Array(file.bytes))
      else failCallback(done, error)
    })
  }

  readdir(path: string, done: SystemCallback<readonly string[]>): void {
    const { image, drives, env } = this.#parts
    assert(path === root, 'only the data directory is listed', { path })
    drives.directory.later(env, drives.directory.readMs, () => done(null, [...image.names]))
  }

  accessSync(path: string): void {
    if (!this.#parts.image.slots.exists) throw missing(path)
  }

  mkdir(path: string, done: SystemCallback): void {
    const { image, drives, alive } = this.#parts
    if (alive()) this.#changeName(drives.directory.writeError(), () => image.create(path), done)
  }

  rm(path: string, done: SystemCallback): void {
    const { image, drives, alive, removalRejected } = this.#parts
    if (!alive()) return
    const error = drives.directory.ioError()
    if (error !== null) removalRejected()
    this.#changeName(error, () => image.remove(path), done)
  }

  rename(from: string, to: string, done: SystemCallback): void {
    const { image, drives, alive } = this.#parts
    if (!alive()) return
    const directory = dirname(from) === root ? image : image.stateFiles.get(dirname(from))
    if (directory === undefined) return this.#fail(drives.directory, missing(from), done)
    this.#changeName(drives.directory.writeError(), () => directory.rename(basename(from), basename(to)), done)
  }

  /** The change takes effect at some time between call and callback, perhaps also if it fails. */
  #changeName(error: Error | null, change: () => void, done: SystemCallback): void {
    const { drives, env, issued } = this.#parts
    const drive = drives.directory
    const early = drive.random.chance(0.5)
    if (early && !drive.settings.full) change()
    drive.later(env, drive.syncMs, () => {
      if (!early && error === null) change()
      done(error)
    })
    issued()
  }

  #fail<T>(drive: SimulatedDrive, error: Error, done: SystemCallback<T>): void {
    drive.later(this.#parts.env, drive.syncMs, () => failCallback(done, error))
  }
}

function missing(path: string): Error {
  return systemError('ENOENT', `no such file or directory, '${path}'`)
}
