// A temporary directory, in which the databases of a data directory can be opened without changing the directory.

import { access, constants, copyFile, mkdir, open, readdir, rm, stat, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { isLostSector } from '../base/data-loss.ts'
import { StrettoError } from '../base/errors.ts'
import { type Handle, isLevelTableName, type LevelFiles, noLevelFiles } from '../storage/leveldb/check-files.ts'
import { LevelDatabase } from '../storage/leveldb/level-database.ts'
import { lostByte, readCorruptFile } from '../storage/leveldb/read-corrupt-file.ts'
import { OpenError, toOpenError } from '../storage/log/errors.ts'
import { isTreeFile, manifestName } from '../storage/lsm/manifest.ts'
import { removeAbandoned } from './abandoned-files.ts'

let created = 0
let cleaned: Promise<void> | null = null

/** Creates a directory below TMPDIR for as long as `use` runs. It first removes those of interrupted processes. */
export async function withTemporaryDirectory<T>(use: (scratch: string) => Promise<T>): Promise<T> {
  await (cleaned ??= removeInterrupted())
  // A process can use several at the same time.
  const directory = join(tmpdir(), `stretto-offline-${++created}-${process.pid}`)
  // Fails if it exists: the directory of another user could be read by that user.
  await mkdir(directory, { mode: 0o700 })
  try {
    return await use(directory)
  } catch (error) {
    throw withDirectory(error, tmpdir(), 'free some, or set TMPDIR to another directory')
  } finally {
    await rm(directory, { recursive: true, force: true })
  }
}

/**
 * Rewords a full-disk error to name `directory`. The original does not say which disk, and speaks of a
 * write's unknown fate.
 */
export function withDirectory(error: unknown, directory: string, advice = 'free some, and try again'): unknown {
  const isNamed = !(error instanceof StrettoError) || error instanceof OpenError || error.code !== 'NO_SPACE'
  return isNamed ? error : new OpenError('io', `no space is left in ${directory}: ${advice}`, error)
}

async function removeInterrupted(): Promise<void> {
  const names = await readdir(tmpdir()).catch(() => [])
  const starts = new Set(names.flatMap(name => /^stretto-offline-\d+-/.exec(name)?.[0] ?? []))
  for (const start of starts) await removeAbandoned(join(tmpdir(), start))
}

/**
 * Returns an error from work on a copy if it says something about the data.
 * @throws any other error, such as a full disk, which is a fault of this machine
 */
export function asDataFault(error: unknown): StrettoError {
  if (error instanceof StrettoError && (!error.retryable || isLostSector(error))) return error
  throw error
}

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
  if (isWindows) return await holdOpen(directory, lock)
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

/** Only administrators of Windows may create links. */
const isWindows = process.platform === 'win32'

/** On Windows, LevelDB cannot lock a file that another process has open for writing. */
async function holdOpen(directory: string, lock: string): Promise<() => Promise<void>> {
  try {
    const file = await open(lock, 'r+')
    return () => file.close()
  } catch (error) {
    throw lockedError(directory, error)
  }
}

async function linkFile(from: string, to: string): Promise<void> {
  await (isWindows ? copyFile(from, to) : symlink(from, to))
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

/** Copies the files of a tree to the new directory `to`. Tables, which never change, become links. */
export async function linkTree(from: string, to: string): Promise<void> {
  await mkdir(to, { recursive: true, mode: 0o700 })
  for (const name of await readdir(from)) {
    if (name === manifestName) await copyCorruptFile(join(from, name), join(to, name))
    else if (isTreeFile(name)) await linkFile(resolve(from, name), join(to, name))
  }
}

/**
 * Copies the database in `from` to `to`, without its unused files. Tables, which LevelDB never changes, become links.
 * Tables that its manifest does not list must be left out: LevelDB uses their numbers again, and would write to the
 * original through the link. Blocks that would end the process are marked as lost.
 */
export async function linkDatabase(
  from: string,
  to: string,
  { unused, unreadable, faults }: Pick<LevelFiles, 'unused' | 'unreadable' | 'faults'> = noLevelFiles
): Promise<void> {
  await mkdir(to, { recursive: true, mode: 0o700 })
  for (const entry of await readdir(from, { withFileTypes: true })) {
    const { name } = entry
    if (!entry.isFile() || unused.includes(name) || isTreeFile(name) || name === 'LOCK' || name.startsWith('LOG'))
      continue
    const source = resolve(from, name)
    const lost = faults.flatMap(({ file, disorderedBlocks = [] }) => (file === name ? disorderedBlocks : []))
    const isLink = isLevelTableName(name) && !unreadable.includes(name) && lost.length === 0
    if (isLink) await linkFile(source, join(to, name))
    else await copyCorruptFile(source, join(to, name), lost)
  }
}

async function copyCorruptFile(from: string, to: string, lost: readonly Handle[] = []): Promise<void> {
  const { bytes } = await readCorruptFile(from)
  for (const { at, size } of lost) bytes.fill(lostByte, at, at + size)
  await writeFile(to, bytes)
}

export async function exists(path: string): Promise<boolean> {
  return (await nullIfAbsent(stat(path))) !== null
}

/**
 * The result of a file operation, or null if there is no such path.
 * Without permission it is unknown whether there is one.
 */
export async function nullIfAbsent<T>(operation: Promise<T>): Promise<T | null> {
  try {
    return await operation
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code === 'ENOENT' || code === 'ENOTDIR') return null
    throw error
  }
}
