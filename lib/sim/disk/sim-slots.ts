// The metadata slots on a simulated disk: synced data survives a crash, the rest may be lost or torn.
import { type Done, failCallback } from '../../base/env.ts'
import type { MetadataSlots } from '../../storage/log/metadata/format.ts'
import type { DriveAccess } from './disk-settings.ts'

/** The content that survives a crash. */
export class SlotImage {
  readonly durable: [Uint8Array | null, Uint8Array | null] = [null, null]
  /** Content of the page cache, which `read` returns. */
  readonly cached: [Uint8Array | null, Uint8Array | null] = [null, null]
  /** After a failed sync the system considers the page clean, although it is not on disk. */
  readonly #forgotten = [false, false]

  write(slot: 0 | 1, bytes: Uint8Array): void {
    this.cached[slot] = bytes
    this.#forgotten[slot] = false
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

interface SimSlotsParts extends DriveAccess {
  readonly image: SlotImage
}

/** The slots for one process, with delays and errors. */
export class SimSlots implements MetadataSlots {
  readonly #parts: SimSlotsParts

  constructor(parts: SimSlotsParts) {
    this.#parts = parts
  }

  /** The first read creates the file. Later writes need no space. */
  read(done: Done<readonly [Uint8Array | null, Uint8Array | null]>): void {
    const { image, drive, env } = this.#parts
    drive.later(env, drive.syncMs, () => {
      const isNew = image.cached[0] === null && image.cached[1] === null
      const error = (isNew ? drive.writeError() : null) ?? this.#sync()
      if (error !== null) failCallback(done, error)
      else done(null, [...image.cached])
    })
  }

  write(slot: 0 | 1, bytes: Uint8Array, done: Done): void {
    const { image, drive, env, alive, issued } = this.#parts
    if (!alive()) return
    const copy = new Uint8Array(bytes)
    // The write takes effect at some time between call and callback.
    const early = drive.random.chance(0.5)
    if (early) image.write(slot, copy)
    drive.later(env, drive.syncMs, () => {
      const error = drive.ioError()
      if (!early && (error === null || drive.random.chance(0.5))) image.write(slot, copy)
      done(error ?? this.#sync())
    })
    issued()
  }

  #sync(): Error | null {
    const { image, drive } = this.#parts
    const error = drive.syncError()
    if (error === null) image.sync()
    else image.failSync()
    return error
  }

  close(done: Done): void {
    const { drive, env } = this.#parts
    drive.later(env, drive.writeMs, () => done(null))
  }
}
