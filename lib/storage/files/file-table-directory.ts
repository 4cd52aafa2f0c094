// A `TableDirectory` of the tree in the file system, readable by its owner only.
import {
  closeSync,
  fdatasyncSync,
  fstatSync,
  fsyncSync,
  mkdirSync,
  openSync,
  readdirSync,
  readSync,
  renameSync,
  rmSync,
  writeSync
} from 'node:fs'
import { join } from 'node:path'
import { canSyncDirectories } from '../../base/process/sync-directory.ts'
import type { FileReader, FileWriter, TableDirectory } from '../lsm/table-directory.ts'

const directoryMode = 0o700
const fileMode = 0o600

/** The directory of an LSM tree on a real disk. */
export class FileTableDirectory implements TableDirectory {
  readonly #path: string

  /** Creates the directory if it does not exist. */
  constructor(path: string) {
    this.#path = path
    mkdirSync(path, { recursive: true, mode: directoryMode })
  }

  names(): readonly string[] {
    return readdirSync(this.#path)
  }

  create(name: string): FileWriter {
    const file = openSync(join(this.#path, name), 'w', fileMode)
    return {
      append: bytes => {
        // A nearly full disk takes a part of the bytes without an error.
        for (let at = 0; at < bytes.length; ) at += writeSync(file, bytes, at)
      },
      sync: () => fdatasyncSync(file),
      close: () => closeSync(file)
    }
  }

  open(name: string): FileReader {
    const file = openSync(join(this.#path, name), 'r')
    return {
      size: fstatSync(file).size,
      read: (into, offset) => readFully(file, into, offset),
      close: () => closeSync(file)
    }
  }

  remove(name: string): void {
    rmSync(join(this.#path, name), { force: true })
  }

  rename(from: string, to: string): void {
    renameSync(join(this.#path, from), join(this.#path, to))
  }

  sync(): void {
    if (!canSyncDirectories()) return
    const directory = openSync(this.#path, 'r')
    try {
      fsyncSync(directory)
    } finally {
      closeSync(directory)
    }
  }
}

function readFully(file: number, into: Uint8Array, offset: number): number {
  let filled = 0
  while (filled < into.length) {
    const read = readSync(file, into, filled, into.length - filled, offset + filled)
    if (read === 0) break
    filled += read
  }
  return filled
}
