// A simulated data directory without its log, as processes see it and as a power failure would leave it.
import { DirectoryImage, type PowerFailureLosses } from './directory-image.ts'
import { SlotImage } from './sim-slots.ts'

const contentKinds = ['states', 'stateFiles'] as const
type ContentKind = (typeof contentKinds)[number]
type Content = Partial<Record<ContentKind, DirectoryImage | undefined>>

/** The file with the metadata slots, and the subdirectories. A change of a name is durable only after `sync`. */
export class DataDirectoryImage {
  readonly slots = new SlotImage()
  /** The names of the subdirectories. */
  readonly names = new Set<string>()
  /** The tables in each subdirectory. */
  readonly states = new Map<string, DirectoryImage>()
  /** The files of a machine in memory in each subdirectory, which get neither bit rot nor lost sectors. */
  readonly stateFiles = new Map<string, DirectoryImage>()
  /** Each function undoes one unsynced change, the latest first. */
  #undo: (() => void)[] = []

  /** Returns files of the subdirectory `name`. The first use creates it. */
  contentOf(kind: ContentKind, name: string): DirectoryImage {
    const content = this[kind].get(name) ?? new DirectoryImage()
    this[kind].set(name, content)
    this.names.add(name)
    return content
  }

  createSlots(): void {
    this.slots.exists = true
    this.#undo.unshift(() => this.slots.remove())
  }

  create(name: string): void {
    if (this.names.has(name)) return
    this.names.add(name)
    this.#undo.unshift(() => this.#detach(name))
  }

  remove(name: string): void {
    if (!this.names.has(name)) return
    const content = this.#detach(name)
    this.#undo.unshift(() => this.#attach(name, content))
  }

  rename(from: string, to: string): void {
    this.#attach(to, this.#detach(from))
    this.#undo.unshift(() => this.#attach(from, this.#detach(to)))
  }

  #detach(name: string): Content {
    const content = { states: this.states.get(name), stateFiles: this.stateFiles.get(name) }
    this.names.delete(name)
    for (const kind of contentKinds) this[kind].delete(name)
    return content
  }

  #attach(name: string, content: Content): void {
    this.names.add(name)
    for (const kind of contentKinds) if (content[kind] !== undefined) this[kind].set(name, content[kind])
  }

  sync(): void {
    this.#undo = []
  }

  /** Returns a directory with the same names, and with the durable content of each. */
  copy(): DataDirectoryImage {
    const copy = new DataDirectoryImage()
    copy.slots.exists = this.slots.exists
    for (const slot of [0, 1] as const) copy.slots.durable[slot] = copy.slots.cached[slot] = this.slots.durable[slot]
    for (const name of this.names) copy.names.add(name)
    for (const kind of contentKinds) for (const [name, content] of this[kind]) copy[kind].set(name, content.copy())
    return copy
  }

  /** Loses the unsynced changes of names from a random one on, and any part of the unsynced content. */
  cutPower(random: (below: number) => number, tornChance: number): PowerFailureLosses {
    const losses = { lost: this.#undo.length === 0 ? 0 : random(this.#undo.length + 1), torn: 0 }
    for (const undo of this.#undo.slice(0, losses.lost)) undo()
    this.sync()
    for (const content of [...this.states.values(), ...this.stateFiles.values()]) {
      const { lost, torn } = content.cutPower(random, tornChance)
      losses.lost += lost
      losses.torn += torn
    }
    losses.torn += this.slots.crash(random, tornChance)
    return losses
  }
}
