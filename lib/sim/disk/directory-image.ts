// The files of a simulated directory, as processes see them and as a power failure would leave them.

import { sectorBytes } from '../../storage/lsm/table-tail.ts'

const nothing = Buffer.alloc(0)
/** Longest part of a file that a torn write can corrupt. */
const tornBytesMax = 4096

/** This many bytes on each side of a byte are compared to decide whether another position holds a copy of it. */
const comparedBytes = 16

type Chance = (below: number) => number

/** The effect of a power failure. */
export interface PowerFailureLosses {
  /** Number of files that lost bytes, and of names that were restored. */
  lost: number
  torn: number
}

/** One simulated file: its current bytes and its durable ones. */
export class FileImage {
  bytes: Buffer = nothing
  /** Number of durable bytes at the beginning. */
  #synced = 0
  /** The durable content, until the one that replaces it is synced. */
  #replaced: Buffer | null = null
  /** After a failed sync the system treats unsynced data as durable and never writes them again. */
  #forgotten = false
  /** Where the sector begins that cannot be read any more; null for none. */
  #lostSector: number | null = null

  get hasLostSector(): boolean {
    return this.#lostSector !== null
  }

  /** Whether these bytes reach into the lost sector. */
  hasLost(offset: number, length: number): boolean {
    const lost = this.#lostSector
    return lost !== null && offset < lost + sectorBytes && offset + length > lost
  }

  append(bytes: Uint8Array): void {
    this.bytes = Buffer.concat([this.bytes, bytes])
  }

  /** A gap before `position` is filled with zeros. */
  write(bytes: Uint8Array, position: number): void {
    this.bytes = Buffer.concat([this.bytes], Math.max(this.bytes.length, position + bytes.length))
    this.bytes.set(bytes, position)
    this.#synced = Math.min(this.#synced, position)
  }

  empty(): void {
    this.#replaced ??= this.bytes.subarray(0, this.#synced)
    this.bytes = nothing
    this.#synced = 0
    this.#forgotten = false
    this.#lostSector = null
  }

  sync(): void {
    if (this.#forgotten) return
    this.#synced = this.bytes.length
    this.#replaced = null
  }

  failSync(): void {
    this.#forgotten ||= this.#synced < this.bytes.length
  }

  /** A file with the durable bytes. */
  copy(): FileImage {
    const copy = new FileImage()
    copy.append(this.#replaced ?? this.bytes.subarray(0, this.#synced))
    copy.sync()
    return copy
  }

  /** Loses a part of the unsynced bytes, from a random position on. The last remaining ones may be torn. */
  cutPower(random: Chance, tornChance: number, losses: PowerFailureLosses): void {
    const { bytes } = this
    const unsynced = bytes.length - this.#synced
    if (this.#replaced !== null && random(2) > 0) {
      this.bytes = this.#replaced
      losses.lost++
    } else if (unsynced > 0) {
      const lost = random(unsynced + 1)
      if (lost > 0) losses.lost++
      this.bytes = bytes.subarray(0, bytes.length - lost)
      if (lost < unsynced && random(0x1_0000_0000) < tornChance * 0x1_0000_0000) {
        this.bytes = withTornEnd(this.bytes, Math.min(unsynced - lost, tornBytesMax), random)
        losses.torn++
      }
    }
    this.#forgotten = false
    this.sync()
  }

  /** Makes one of its sectors unreadable until the file is rewritten. */
  loseSector(random: Chance): void {
    this.#lostSector = random(Math.ceil(this.bytes.length / sectorBytes)) * sectorBytes
  }

  /** @param everywhere - Also in copies that the file holds of this part. */
  flipBit(random: Chance, everywhere = false): void {
    const bytes = Buffer.from(this.bytes)
    const at = random(bytes.length)
    const mask = 1 << random(8)
    bytes[at]! ^= mask
    if (everywhere) {
      const start = Math.max(0, at - comparedBytes)
      const part = this.bytes.subarray(start, at + comparedBytes)
      for (let copy = this.bytes.indexOf(part); copy >= 0; copy = this.bytes.indexOf(part, copy + 1)) {
        if (copy !== start) bytes[copy + at - start]! ^= mask
      }
    }
    this.bytes = bytes
  }
}

/** Replaces the last bytes by zeros or random bytes. */
function withTornEnd(bytes: Buffer, lengthMax: number, random: Chance): Buffer {
  const torn = Buffer.from(bytes)
  const filler = random(2) === 0 ? 0 : 1 + random(255)
  torn.fill(filler, torn.length - 1 - random(lengthMax))
  return torn
}

interface NameChange {
  readonly name: string
  /** Null if the name was removed. */
  readonly file: FileImage | null
  /** The former name of the file, or null. */
  readonly from: string | null
}

/** One simulated directory: its current files and its durable ones. */
export class DirectoryImage {
  /** The files by name, as processes see them. */
  files = new Map<string, FileImage>()
  /** The process that uses the directory. */
  openedBy: object | null = null
  #durable: ReadonlyMap<string, FileImage> = new Map()
  /** Changes of names since the last sync of the directory. */
  #unsynced: NameChange[] = []

  create(name: string): FileImage {
    const existing = this.files.get(name)
    if (existing !== undefined) {
      existing.empty()
      return existing
    }
    const file = new FileImage()
    this.#change({ name, file, from: null })
    return file
  }

  remove(name: string): void {
    if (this.files.has(name)) this.#change({ name, file: null, from: null })
  }

  rename(from: string, to: string): void {
    const file = this.files.get(from)
    if (file !== undefined) this.#change({ name: to, file, from })
  }

  #change(change: NameChange): void {
    apply(this.files, change)
    this.#unsynced.push(change)
  }

  sync(): void {
    this.#durable = new Map(this.files)
    this.#unsynced = []
  }

  /** The directory with what is durable in it. */
  copy(): DirectoryImage {
    const copy = new DirectoryImage()
    for (const [name, file] of this.#durable) copy.files.set(name, file.copy())
    copy.sync()
    return copy
  }

  /** Undoes any of the unsynced changes, each as a whole. */
  cutPower(random: Chance, tornChance: number): PowerFailureLosses {
    const losses: PowerFailureLosses = { lost: 0, torn: 0 }
    const names = new Map(this.#durable)
    for (const change of this.#unsynced) {
      if (random(2) === 0) apply(names, change)
      else losses.lost++
    }
    this.files = names
    this.sync()
    for (const file of new Set(names.values())) file.cutPower(random, tornChance, losses)
    return losses
  }
}

function apply(files: Map<string, FileImage>, { name, file, from }: NameChange): void {
  if (file === null) return void files.delete(name)
  files.set(name, file)
  if (from !== null && files.get(from) === file) files.delete(from)
}
