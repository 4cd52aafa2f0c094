// The directory of a state on a simulated disk, for one process. Operations take effect immediately. Their duration
// passes between the steps of the job that uses them.
import { assert } from '../../base/assert.ts'
import type { FileReader, FileWriter, TableDirectory } from '../../storage/lsm/table-directory.ts'
import { type DirectoryImage, FileImage } from './directory-image.ts'
import type { DriveAccess } from './disk-settings.ts'

export interface SimTableDirectoryParts extends Omit<DriveAccess, 'env'> {
  readonly image: DirectoryImage
  /** Called with the duration of each operation. */
  readonly took: (ms: number) => void
}

/** The simulator's implementation of `TableDirectory`. */
export class SimTableDirectory implements TableDirectory {
  readonly #parts: SimTableDirectoryParts

  constructor(parts: SimTableDirectoryParts) {
    this.#parts = parts
    parts.image.openedBy = this
  }

  names(): readonly string[] {
    return [...this.#parts.image.files.keys()]
  }

  create(name: string): FileWriter {
    const { image, drive } = this.#parts
    this.#change(
      () => drive.writeError(),
      () => image.create(name)
    )
    // An ended process has not created the file.
    const file = image.files.get(name) ?? new FileImage()
    return {
      append: bytes => this.#append(file, bytes),
      sync: () => {
        this.#sync(
          () => file.sync(),
          () => file.failSync()
        )
      },
      close: () => {}
    }
  }

  /** A failed write has written a part of the bytes. */
  #append(file: FileImage, bytes: Uint8Array): void {
    const { drive, alive } = this.#parts
    if (!alive()) return
    const error = drive.writeError()
    const length = error === null ? bytes.length : drive.random.below(bytes.length + 1)
    this.#issue(() => file.append(bytes.subarray(0, length)))
    if (error !== null) throw error
  }

  open(name: string): FileReader {
    const { image, drive } = this.#parts
    const file = image.files.get(name)
    if (file === undefined) {
      throw Object.assign(new Error(`ENOENT: no such file or directory, open '${name}'`), { code: 'ENOENT' })
    }
    return {
      size: file.bytes.length,
      read: (into, offset) => {
        const error = drive.readError(file.hasLost(offset, into.length))
        if (error !== null) throw error
        const part = file.bytes.subarray(offset, offset + into.length)
        into.set(part)
        return part.length
      },
      close: () => {}
    }
  }

  remove(name: string): void {
    const { image, drive } = this.#parts
    this.#change(
      () => drive.ioError(),
      () => image.remove(name)
    )
  }

  rename(from: string, to: string): void {
    const { image, drive } = this.#parts
    this.#change(
      () => drive.ioError(),
      () => image.rename(from, to)
    )
  }

  sync(): void {
    // After a failed sync, the next one includes the same changes of names.
    this.#sync(
      () => this.#parts.image.sync(),
      () => {}
    )
  }

  #sync(succeed: () => void, fail: () => void): void {
    const { drive, alive, took } = this.#parts
    if (!alive()) return
    took(drive.syncMs)
    const error = drive.syncError()
    this.#issue(error === null ? succeed : fail)
    if (error !== null) throw error
  }

  /** A change refused on a full disk has not taken effect; after another error it may have. */
  #change(errorOf: () => Error | null, change: () => void): void {
    const { drive, alive } = this.#parts
    if (!alive()) return
    const error = errorOf()
    if (error === null || (!drive.settings.full && drive.random.chance(0.5))) this.#issue(change)
    if (error !== null) throw error
  }

  #issue(change: () => void): void {
    const { image, drive, issued, took } = this.#parts
    assert(image.openedBy === this, 'a state is used by one process run at a time')
    took(drive.writeMs)
    change()
    issued()
  }
}
