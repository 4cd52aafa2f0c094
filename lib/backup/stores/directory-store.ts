// Keeps a continuous backup in a directory, such as a mounted disk of another machine.
import { link, open, opendir, readFile, rename, rm, rmdir, stat } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import type { Env } from '../../base/env.ts'
import { systemErrorCode, UsageError } from '../../base/errors/usage-error.ts'
import { syncDirectory } from '../../base/process/sync-directory.ts'
import { toPromise } from '../../base/process/to-promise.ts'
import { makeDirectory } from '../../storage/log/directory.ts'
import { type ListRange, type ObjectStore, unfinishedSuffix } from './object-store.ts'

/** A large directory is read in pieces of this many entries, so that it does not block the event loop. */
const entriesPerRead = 1_024

/** An `ObjectStore` whose objects are files below one directory. */
export class DirectoryStore implements ObjectStore {
  readonly url: string
  readonly #directory: string
  readonly #env: Pick<Env, 'random'>
  readonly #signal: AbortSignal | undefined
  /** The device and inode that the directory had when it was last seen with content; null before that. */
  #identity: string | null = null

  /** After `signal` has aborted, no object changes any more, because a stopped node must leave its backup alone. */
  constructor(url: string, directory: string, env: Pick<Env, 'random'>, signal?: AbortSignal) {
    this.#signal = signal
    this.#env = env
    this.url = url
    this.#directory = resolve(directory)
  }

  async put(name: string, bytes: Uint8Array): Promise<void> {
    await this.#write(name, bytes, rename)
  }

  async create(name: string, bytes: Uint8Array): Promise<boolean> {
    let isNew = true
    await this.#write(name, bytes, async (part, file) => {
      await link(part, file).catch((error: unknown) => {
        if (systemErrorCode(error) !== 'EEXIST') throw error
        isNew = false
      })
      await rm(part)
    })
    return isNew
  }

  async get(name: string): Promise<Uint8Array | null> {
    const bytes = await nullIfAbsent(readFile(join(this.#directory, name)))
    if (bytes === null) await this.#requireDirectory()
    return bytes
  }

  async list(prefix: string, range: ListRange = {}): Promise<string[]> {
    const { after = '', limit = Number.POSITIVE_INFINITY, includesUnfinished } = range
    const names: string[] = []
    // A directory is skipped unless it can hold a wanted name.
    const isWanted = (name: string): boolean =>
      name.startsWith(prefix) && (name > after || (name.endsWith('/') && after.startsWith(name)))
    const visit = async (directory: string): Promise<void> => {
      for (const name of await this.#entries(directory, isWanted, includesUnfinished)) {
        if (names.length >= limit) return
        if (name.endsWith('/')) await visit(name)
        else names.push(name)
      }
    }
    await visit(prefix.slice(0, prefix.lastIndexOf('/') + 1))
    await this.#requireDirectory()
    return names
  }

  async directories(prefix: string): Promise<string[]> {
    const names = await this.#entries(prefix, name => name.endsWith('/'))
    await this.#requireDirectory()
    return names.map(name => name.slice(prefix.length, -1))
  }

  async remove(name: string): Promise<void> {
    this.#signal?.throwIfAborted()
    const file = join(this.#directory, name)
    await rm(file, { force: true })
    // A directory disappears with its last object, as it does in a bucket.
    for (let directory = dirname(file); directory !== this.#directory; directory = dirname(directory)) {
      try {
        await rmdir(directory)
      } catch {
        return
      }
    }
  }

  keepsVersions(): Promise<boolean> {
    return Promise.resolve(false)
  }

  /** Lists the wanted names in one directory, in order. The names of subdirectories end with `/`. */
  async #entries(prefix: string, isWanted: (name: string) => boolean, includesUnfinished = false): Promise<string[]> {
    const directory = await nullIfAbsent(opendir(join(this.#directory, prefix), { bufferSize: entriesPerRead }))
    const names: string[] = []
    for await (const entry of directory ?? []) {
      const name = `${prefix}${entry.name}${entry.isDirectory() ? '/' : ''}`
      if ((includesUnfinished || !name.endsWith(unfinishedSuffix)) && isWanted(name)) names.push(name)
    }
    return names.toSorted()
  }

  async #write(name: string, bytes: Uint8Array, publish: (part: string, file: string) => Promise<void>): Promise<void> {
    await this.#requireDirectory()
    this.#signal?.throwIfAborted()
    const file = join(this.#directory, name)
    const directory = dirname(file)
    await toPromise(done => makeDirectory(directory, done))
    // A process id would not be unique: threads share one, and in each container the first process has the id 1.
    const part = `${file}-${this.#env.random(0x1_0000_0000)}${unfinishedSuffix}`
    try {
      const handle = await open(part, 'wx', 0o600)
      try {
        await handle.writeFile(bytes)
        await handle.sync()
      } finally {
        await handle.close()
      }
      this.#signal?.throwIfAborted()
      await publish(part, file)
    } catch (error) {
      await rm(part, { force: true })
      throw error
    }
    await toPromise(done => syncDirectory(directory, done))
  }

  /**
   * Throws if the directory is missing, or if an empty one has replaced it. Both happen when a disk is unmounted, which
   * must not be mistaken for an empty backup.
   */
  async #requireDirectory(): Promise<void> {
    const stats = await nullIfAbsent(stat(this.#directory))
    if (stats?.isDirectory() !== true)
      throw new UsageError(`there is no directory ${this.#directory}: create or mount it`)
    const identity = `${stats.dev} ${stats.ino}`
    if (identity === this.#identity) return
    if ((await this.#entries('', () => true)).length > 0) this.#identity = identity
    else if (this.#identity !== null)
      throw new Error(`an empty directory has replaced ${this.#directory}: mount it again`)
  }
}

async function nullIfAbsent<T>(operation: Promise<T>): Promise<T | null> {
  return operation.catch((error: unknown) => {
    if (systemErrorCode(error) === 'ENOENT') return null
    throw error
  })
}
