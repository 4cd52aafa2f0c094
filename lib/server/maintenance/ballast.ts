// The ballast: a file that reserves disk space and is deleted when the disk is full.
//
// Freeing space needs space: deletes are first written to the log, and LevelDB writes a new table before it deletes the
// old ones.
import { randomBytes } from 'node:crypto'
import { type FileHandle, open, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import type { Env } from '../../base/env.ts'
import { isDescriptorShortage } from '../../base/errors/error-causes.ts'
import { findForeignFile } from '../../storage/files/directory-contents.ts'

const ballastBytesMax = 67_108_864
/** The ballast takes at most 1/50 of the file system. */
const ballastDivisor = 50
/** The file is written and synced in pieces, with pauses that leave the disk to other writes. */
const pieceBytes = 1_048_576
const pauseMs = 50
/** Delay after the start of the process, which keeps the disk busy. */
const ballastAfterMs = 5_000

/** The default size: 64 MiB, or 1/50 of a small file system. */
export function ballastBytesFor(sizeBytes: number): number {
  return Math.min(ballastBytesMax, Math.floor(sizeBytes / ballastDivisor))
}

/** Reserved disk space that can be released when the disk is full. */
export type Reserve = Pick<Ballast, 'bytes' | 'whole' | 'fill' | 'stopFilling' | 'remove'>

/** Creates and deletes the ballast file of a data directory. */
export class Ballast {
  /** The target size of the file. */
  readonly bytes: number
  readonly #env: Pick<Env, 'after'>
  readonly #directory: string
  readonly #path: string
  #whole = false
  /** The running `fill`. */
  #filling: Promise<void> | null = null
  #stopRequested = false
  #begun = false
  /** Ends the current pause. */
  #goOn: () => void = () => {}

  constructor(env: Pick<Env, 'after'>, directory: string, bytes: number) {
    this.#env = env
    this.#directory = directory
    this.#path = join(directory, 'ballast')
    this.bytes = bytes
  }

  /** The file has its target size. */
  get whole(): boolean {
    return this.#whole
  }

  /** Writes the missing part piece by piece. If a write fails, deletes the file and does not report an error. */
  fill(): Promise<void> {
    this.#filling ??= this.#fill()
      .catch(() => this.#drop())
      .finally(() => {
        this.#filling = null
      })
    return this.#filling
  }

  async stopFilling(): Promise<void> {
    this.#stopRequested = true
    this.#goOn()
    await this.#filling
    this.#stopRequested = false
  }

  /** Deletes the file, and stops a running `fill`. */
  async remove(): Promise<void> {
    await this.stopFilling()
    await this.#drop()
  }

  async #fill(): Promise<void> {
    await this.#pause(this.#begun ? pauseMs : ballastAfterMs)
    if (this.#stopRequested) return
    this.#begun = true
    if (this.bytes === 0) {
      // An earlier start may have had a ballast.
      await rm(this.#path, { force: true })
      this.#whole = true
      return
    }
    // Fails before the data directory exists, which the ballast must not create.
    await stat(this.#directory)
    const file = await open(this.#path, 'a', 0o600).catch((error: unknown) => {
      if (!isDescriptorShortage(error)) throw error
    })
    // A lack of descriptors is no full disk, so the file stays, and the next attempt follows after a pause.
    if (file === undefined) return this.#fill()
    try {
      await this.#fillFile(file)
    } finally {
      await file.close()
    }
  }

  async #fillFile(file: FileHandle): Promise<void> {
    let { size } = await file.stat()
    if (size > this.bytes) {
      await file.truncate(this.bytes)
      size = this.bytes
    }
    // Random bytes, because some file systems compress zeros and patterns.
    // They are reused, as new ones would delay requests.
    const piece = randomBytes(pieceBytes)
    while (size < this.bytes) {
      if (this.#stopRequested) return
      const { bytesWritten } = await file.write(piece, 0, Math.min(pieceBytes, this.bytes - size))
      await file.datasync()
      size += bytesWritten
      await this.#pause(pauseMs)
    }
    this.#whole = true
  }

  async #drop(): Promise<void> {
    this.#whole = false
    try {
      // A full disk is noticed before the first start has refused a directory with the files of another program.
      if (findForeignFile(this.#directory) === undefined) await rm(this.#path, { force: true })
    } catch {
      // If the file cannot be deleted, the disk stays full and the node keeps waiting.
    }
  }

  #pause(ms: number): Promise<void> {
    if (this.#stopRequested) return Promise.resolve()
    return new Promise(resolve => {
      const cancel = this.#env.after(ms, resolve)
      this.#goOn = () => {
        cancel()
        resolve()
      }
    })
  }
}
