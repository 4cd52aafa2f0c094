// The metadata slots on a simulated disk: synced data survives a crash, the rest may be lost or torn.
import { assert } from '../../base/assert.ts'
import type { SystemCallback } from '../../base/process/file-system.ts'
import { slotPageBytes } from '../../storage/log/metadata/file-slots.ts'
import { slotBytesMax } from '../../storage/log/metadata/format.ts'
import type { DriveAccess } from './disk-settings.ts'
import { type OpenFile, syncImage } from './open-file.ts'

/** The content that survives a crash. */
export class SlotImage {
  /** Whether the data directory has the file. */
  exists = false
  readonly durable: [Uint8Array | null, Uint8Array | null] = [null, null]
  /** Content of the page cache, which `read` returns. */
  readonly cached: [Uint8Array | null, Uint8Array | null] = [null, null]
  /** After a failed sync the system considers the page clean, although it is not on disk. */
  readonly #forgotten = [false, false]

  write(slot: 0 | 1, bytes: Uint8Array): void {
    this.cached[slot] = bytes
    this.#forgotten[slot] = false
  }

  remove(): void {
    this.exists = false
    this.durable.fill(null)
    this.cached.fill(null)
  }

  sync(): void {
    for (const slot of [0, 1] as const) if (!this.#forgotten[slot]) this.durable[slot] = this.cached[slot]
  }

  /** Simulates a failed sync: the data stays in the page cache only, since the system does not write it again. */
  failSync(): void {
    for (const slot of [0, 1] as const) this.#forgotten[slot] ||= this.cached[slot] !== this.durable[slot]
  }

  /**
   * Simulates a power failure: each unsynced slot has its old or its new content, or is torn with probability
   * `tornChance`. Returns the number of torn slots.
   */
  crash(random: (below: number) => number, tornChance = 1 / 3): number {
    let torn = 0
    for (const slot of [0, 1] as const) {
      const cached = this.cached[slot]
      if (cached === this.durable[slot]) continue
      if (cached !== null && random(0x1_0000_0000) < tornChance * 0x1_0000_0000) {
        this.durable[slot] = tornBetween(this.durable[slot], cached, random)
        torn++
      } else if (random(2) === 0) this.durable[slot] = cached
      this.cached[slot] = this.durable[slot]
    }
    this.#forgotten.fill(false)
    return torn
  }
}

function tornBetween(old: Uint8Array | null, fresh: Uint8Array, random: (below: number) => number): Uint8Array {
  const bytes = new Uint8Array(fresh.length)
  if (old !== null) bytes.set(old)
  bytes.set(fresh.subarray(0, 1 + random(fresh.length - 1)))
  return bytes
}

interface OpenSlotFileParts extends DriveAccess {
  readonly image: SlotImage
  /** The file was opened with `O_DSYNC`. */
  readonly syncsWrites: boolean
}

/** A descriptor of the file with the slots, which is overwritten in place and needs no further space. */
export class OpenSlotFile implements OpenFile {
  readonly #parts: OpenSlotFileParts

  constructor(parts: OpenSlotFileParts) {
    this.#parts = parts
  }

  read(into: Uint8Array, position: number, done: SystemCallback<number>): void {
    into.fill(0).set(this.#parts.image.cached[slotAt(position)] ?? [])
    done(null, into.length)
  }

  write(bytes: Uint8Array, position: number, done: SystemCallback<number>): void {
    const { image, drive, env, issued, syncsWrites } = this.#parts
    if (bytes.length > slotPageBytes) {
      const changesNothing = bytes.every(byte => byte === 0) && image.cached.every(slot => slot === null)
      assert(changesNothing, 'only the zeros of a new file are written to both slots together')
      return done(null, bytes.length)
    }
    const slot = slotAt(position)
    const copy = bytes.slice(0, slotBytesMax)
    // The write takes effect at some time between call and callback.
    const early = drive.random.chance(0.5)
    if (early) image.write(slot, copy)
    drive.later(env, syncsWrites ? drive.syncMs : drive.writeMs, () => {
      const error = drive.ioError()
      if (!early && (error === null || drive.random.chance(0.5))) image.write(slot, copy)
      done(error ?? (syncsWrites ? syncImage(drive, image) : null), bytes.length)
    })
    issued()
  }

  sync(done: SystemCallback): void {
    const { image, drive, env } = this.#parts
    drive.later(env, drive.syncMs, () => done(syncImage(drive, image)))
  }

  close(done: SystemCallback): void {
    const { drive, env } = this.#parts
    drive.later(env, drive.writeMs, () => done(null))
  }
}

function slotAt(position: number): 0 | 1 {
  assert(position === 0 || position === slotPageBytes, 'a slot begins a page', { position })
  return position === 0 ? 0 : 1
}
