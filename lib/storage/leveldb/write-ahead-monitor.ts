// Notices that LevelDB's write-ahead file was deleted, replaced or truncated, and saves the writes that it held.
//
// The name of that file ends in `.log`, so clean-ups and log rotation mistake it for a text log. LevelDB keeps writing
// to its descriptor without an error, and no later start finds those writes. But they are also in its memtable, and a
// flush stores them in a table and begins a new file. The monitor looks once a second and before the database closes,
// so a write costs no further system call.
//
// When LevelDB changes the file itself, it creates one with a higher number before it deletes the old one.
import { open, readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { alignedDelay } from '../../base/aligned-delay.ts'
import type { Cancel, Env } from '../../base/env.ts'
import { isDescriptorShortage } from '../../base/errors/error-causes.ts'
import { errorText } from '../../base/errors/usage-error.ts'
import { nullIfAbsent } from '../../base/process/absent-files.ts'
import { outlastShortage, requireFreeDescriptors } from '../../base/process/free-descriptors.ts'
import { logWriteBufferBytes } from './create-database.ts'
import type { LevelDatabase } from './level-database.ts'
import { writeAheadName, writeAheadNumbers } from './write-ahead-files.ts'

interface WriteAheadMonitorParts {
  readonly env: Pick<Env, 'now' | 'after'>
  readonly database: LevelDatabase<Uint8Array, Uint8Array>
  readonly warn: (line: string) => void
}

interface SeenFile {
  readonly number: number
  readonly ino: number
  readonly size: number
}

const checkEveryMs = 1_000
/** LevelDB skips a flush that it merges with a concurrent write, and a clean-up may also delete the next file. */
const flushesMax = 10
const recordHeaderBytes = 7
const unusedKey = new Uint8Array(1)

/** Watches the write-ahead file of an open database. */
export class WriteAheadMonitor {
  readonly #parts: WriteAheadMonitorParts
  /** The write-ahead file when it was last found intact. */
  #seen: SeenFile = { number: 0, ino: 0, size: 0 }
  /** Identifies the database, which keeps one manifest for as long as it is open. */
  #manifestInode: number | null = null
  /** Some writes are only in memory. */
  #isLost = false
  #checking: Promise<void> | null = null
  #cancelTimer: Cancel = () => {}

  constructor(parts: WriteAheadMonitorParts) {
    this.#parts = parts
  }

  /** Calls `failed` if further writes would not be durable. */
  start(failed: (error: Error) => void): void {
    const { env } = this.#parts
    const checkLater = (): void => {
      this.#cancelTimer = env.after(alignedDelay(env.now(), checkEveryMs), () => this.start(failed))
    }
    this.#checking = this.#check().then(checkLater, (error: Error) =>
      isDescriptorShortage(error) && !this.#isLost ? checkLater() : failed(error)
    )
  }

  /** Call it after the last write, and close the database when it has resolved. */
  async stop(): Promise<void> {
    if (this.#checking === null) return
    const { database, warn } = this.#parts
    await this.#checking
    this.#cancelTimer()
    try {
      // Closing abandons the flush of a full memtable, whose file is no longer the one that is checked.
      const mayBeFlushing = Number(database.getProperty('leveldb.approximate-memory-usage')) >= logWriteBufferBytes
      await outlastShortage(() => this.#check())
      // An empty file may have been written and truncated between two checks.
      if (mayBeFlushing || this.#seen.size === 0) await database.compactRange(unusedKey, unusedKey)
    } catch (error) {
      if (this.#isLost) warn(`the latest entries of the log could not be saved again: ${errorText(error)}`)
    }
  }

  async #check(): Promise<void> {
    const { database, warn } = this.#parts
    if (!this.#isLost) {
      if (!(await this.#findsLoss())) return
      this.#isLost = true
      const advice = 'exclude the data directory from clean-ups and from log rotation'
      warn(`a *.log file in ${database.location} was deleted or emptied, so the node saves its data again: ${advice}`)
    }
    for (let flushes = 0; flushes < flushesMax; flushes++) {
      // After a failed flush, LevelDB refuses every further one.
      requireFreeDescriptors()
      await database.compactRange(unusedKey, unusedKey)
      // A flush reports its error only through the next write.
      await database.del(unusedKey)
      this.#isLost = !(await this.#isIntact())
      if (!this.#isLost) return
    }
    throw new Error(`no new write-ahead file appears in ${database.location}`)
  }

  async #findsLoss(): Promise<boolean> {
    const { number, ino, size } = this.#seen
    const found = await nullIfAbsent(stat(this.#pathOf(number)))
    if (found?.ino === ino && found.size === size) return false
    try {
      // A listing is not atomic, so a single one could miss both files of a change.
      return !(await this.#isIntact()) && !(await this.#isIntact())
    } catch (error) {
      // A stop need not wait for descriptors if the file has merely grown.
      if (isDescriptorShortage(error) && found?.ino === ino && found.size > size) return false
      throw error
    }
  }

  async #isIntact(): Promise<boolean> {
    const seen = this.#seen
    const number = writeAheadNumbers(await this.#listOwnFiles()).at(-1)
    if (number === undefined || number < seen.number) return false
    const file = await nullIfAbsent(open(this.#pathOf(number)))
    if (file === null) return false
    try {
      const { ino, size } = await file.stat()
      if (number === seen.number && (ino !== seen.ino || size < seen.size)) return false
      // After a truncation, LevelDB continues at its old offset, which leaves zeros at the beginning.
      const { buffer, bytesRead } = await file.read(Buffer.alloc(recordHeaderBytes), 0, recordHeaderBytes, 0)
      if (bytesRead === recordHeaderBytes && buffer.every(byte => byte === 0)) return false
      this.#seen = { number, ino, size }
      return true
    } finally {
      await file.close()
    }
  }

  /** @throws Error if the path no longer leads to this database. A flush would then damage whatever is there. */
  async #listOwnFiles(): Promise<string[]> {
    const { location } = this.#parts.database
    const names = await readdir(location)
    const manifest = names.toSorted().findLast(name => /^MANIFEST-\d+$/.test(name))
    const inode = manifest === undefined ? null : (await stat(join(location, manifest))).ino
    this.#manifestInode ??= inode
    if (inode === null || inode !== this.#manifestInode) throw new Error(`the manifest in ${location} has vanished`)
    return names
  }

  #pathOf(number: number): string {
    return join(this.#parts.database.location, writeAheadName(number))
  }
}
