// The saved state of a machine in memory, on a simulated disk, for one process.
import { concatBytes } from '../../base/bytes.ts'
import type { Done } from '../../base/env.ts'
import type { StateFile } from '../../state/application/state-file.ts'
import type { DriveAccess } from './disk-settings.ts'

/** What is on the disk; null before the first value is saved. */
export interface StateFileImage {
  bytes: Uint8Array | null
}

interface SimStateFileParts extends DriveAccess {
  readonly image: StateFileImage
}

/** The simulator's implementation of `StateFile`. */
export class SimStateFile implements StateFile {
  readonly #parts: SimStateFileParts

  constructor(parts: SimStateFileParts) {
    this.#parts = parts
  }

  load(done: Done<Uint8Array | null>): void {
    const { image, drive, env } = this.#parts
    drive.later(env, drive.readMs, () => {
      const error = image.bytes === null ? null : drive.readError()
      done(error, error === null ? image.bytes : null)
    })
  }

  /**
   * The new value takes the place of the old one at some time between call and callback, perhaps also if this fails.
   */
  save(pieces: readonly Uint8Array[], done: Done): void {
    const { image, drive, env, alive, issued } = this.#parts
    if (!alive()) return
    const copy = concatBytes(pieces)
    const error = drive.writeError() ?? drive.syncError()
    const early = drive.random.chance(0.5)
    if (early && !drive.settings.full) image.bytes = copy
    // The content is synced, and then its name.
    drive.later(env, drive.syncMs + drive.syncMs, () => {
      if (error === null) image.bytes = copy
      done(error)
    })
    issued()
  }

  close(done: Done): void {
    const { drive, env } = this.#parts
    drive.later(env, 0, () => done(null))
  }
}
