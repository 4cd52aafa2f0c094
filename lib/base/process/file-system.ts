// The asynchronous system calls on files: an interface that Node and the simulated disk implement. Each method is one
// call, so the code that decides what to sync and when lies above it, and runs in the simulator too.
import fs from 'node:fs'

/** An `EagerDone` with a system error. Only the simulator calls it synchronously, if a call takes no virtual time. */
export type SystemCallback<T = void> = (error: NodeJS.ErrnoException | null, result: T) => void

export interface FileSystem {
  readonly platform: NodeJS.Platform
  /** The flags of `open`, whose values depend on the platform. */
  readonly flags: Readonly<Record<`O_${'RDONLY' | 'WRONLY' | 'RDWR' | 'CREAT' | 'EXCL' | 'TRUNC' | 'DSYNC'}`, number>>
  /** Returns the descriptor. Only the owner may use a new file. */
  open(path: string, flags: number, done: SystemCallback<number>): void
  close(fd: number, done: SystemCallback): void
  /** Returns the number of bytes read. */
  read(fd: number, into: Uint8Array, position: number, done: SystemCallback<number>): void
  /** Returns the number of bytes written, which may be fewer on a nearly full disk. */
  write(fd: number, bytes: Uint8Array, position: number, done: SystemCallback<number>): void
  fsync(fd: number, done: SystemCallback): void
  fdatasync(fd: number, done: SystemCallback): void
  readFile(path: string, done: SystemCallback<Uint8Array>): void
  readdir(path: string, done: SystemCallback<readonly string[]>): void
  /** Only the owner may use the new directory. */
  mkdir(path: string, done: SystemCallback): void
  /** Removes a directory with its content, or a file; no error when it does not exist. */
  rm(path: string, done: SystemCallback): void
  rename(from: string, to: string, done: SystemCallback): void
  /** @throws ENOENT if nothing has this name */
  accessSync(path: string): void
}

export const realFileSystem: FileSystem = {
  get platform() {
    return process.platform
  },
  flags: fs.constants,
  open: (path, flags, done) => fs.open(path, flags, 0o600, done),
  close: (fd, done) => fs.close(fd, done),
  read: (fd, into, position, done) => fs.read(fd, into, 0, into.length, position, done),
  write: (fd, bytes, position, done) => fs.write(fd, bytes, 0, bytes.length, position, done),
  fsync: (fd, done) => fs.fsync(fd, done),
  fdatasync: (fd, done) => fs.fdatasync(fd, done),
  readFile: (path, done) => fs.readFile(path, done),
  readdir: (path, done) => fs.readdir(path, done),
  mkdir: (path, done) => fs.mkdir(path, 0o700, error => done(error)),
  rm: (path, done) => fs.rm(path, { recursive: true, force: true }, done),
  // Deno passes undefined for a success.
  rename: (from, to, done) => fs.rename(from, to, error => done(error ?? null)),
  accessSync: path => fs.accessSync(path)
}
