// The random choices of one run. Each run has only some kinds of faults, so that no kind always hides another.
import { Random } from '../../../lib/base/random.ts'

const faultKinds = [
  'interrupted reads',
  'read errors',
  'elections',
  'stalled commits',
  'paused proposals',
  'full disk',
  'closed gate',
  'unknown date',
  'reloads',
  'evicted sessions',
  'lost requests',
  'lost connections',
  'short timeouts',
  'aborted calls',
  'slow rules',
  'failing tasks',
  'handovers',
  'changed indexes'
] as const

export type FaultKind = (typeof faultKinds)[number]

export class Draws extends Random {
  readonly faults: ReadonlySet<FaultKind>
  /** Large rows cost time, so only some runs reach the limits of bytes. */
  readonly hasLargeRows: boolean
  /** The situations that this run has reached. The test checks that the generators reach all of them. */
  readonly reached = new Set<string>()
  haveFaultsEnded = false
  readonly #firstItems = new Map<string, unknown>()

  /** @param kinds - The faults among which this run draws. */
  constructor(seed: number, kinds: readonly FaultKind[] = faultKinds) {
    super(seed, 'machine model')
    this.hasLargeRows = seed % 32 === 20
    const share = this.hasLargeRows ? 0.1 : this.pick([0, 0.15, 0.3, 0.3, 0.6])
    const drawn = kinds.filter(() => this.chance(share))
    this.faults = new Set(this.hasLargeRows ? [...drawn, 'stalled commits'] : drawn)
  }

  pick<const Item>(items: readonly Item[]): Item {
    return items[this.below(items.length)]!
  }

  several<Item>(countMax: number, draw: () => Item): Item[] {
    return Array.from({ length: 1 + this.below(countMax) }, draw)
  }

  /** Returns the first item that was given with this name. */
  once<Item>(name: string, item: Item): Item {
    if (!this.#firstItems.has(name)) this.#firstItems.set(name, item)
    return this.#firstItems.get(name) as Item
  }

  /** Whether this run has one of these kinds of faults. */
  has(...kinds: readonly FaultKind[]): boolean {
    return kinds.some(kind => this.faults.has(kind))
  }

  strikes(kind: FaultKind, probability: number): boolean {
    return !this.haveFaultsEnded && this.faults.has(kind) && this.chance(probability)
  }
}
