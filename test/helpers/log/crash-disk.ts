// A simulated disk that crashes or fails at a chosen write, for tests with promises.
// Its virtual time advances automatically.
import { Random } from '../../../lib/base/random.ts'
import { SimDisk } from '../../../lib/sim/disk/disk.ts'
import { readBlockKey } from '../../../lib/storage/log/block-index.ts'
import type { Level, LevelOperation, LevelWrite } from '../../../lib/storage/log/leveldb.ts'
import { hurried } from '../time/auto-advancing-time.ts'
import { VirtualTime } from '../time/virtual-time.ts'
import { type Parts, simParts } from './log-restarts.ts'

export class CrashDisk {
  readonly disk: SimDisk
  /** Writes so far: batches of the log, slots, directories. */
  effects = 0
  /** Number of written blocks. */
  blocks = 0
  /** Number of the write at which it dies; 0 for never. */
  dieAt = 0
  /** Number of the write that it refuses; 0 for never. */
  failAt = 0
  readonly #time: VirtualTime
  readonly #random: Random
  #died: (() => void) | null = null

  constructor(seed: number) {
    this.#random = new Random(seed)
    this.#time = new VirtualTime(seed)
    this.disk = new SimDisk({
      random: part => new Random(seed, part),
      now: () => this.#time.now,
      settings: { powerCut: true, tornChance: 1 / 3 },
      issued: () => this.#issued()
    })
  }

  /** The disk as the next process sees it, until the next `crash`. */
  mount(): Parts {
    this.disk.settings.ioErrorChance = 0
    const parts = simParts(this.disk, hurried(this.#time, 'n1'))
    return { ...parts, level: () => this.#countBlocks(parts.level()) }
  }

  /** Resolves when it has died at `dieAt`. */
  death(): Promise<void> {
    return new Promise(resolve => {
      this.#died = resolve
    })
  }

  /** The power fails. */
  crash(): void {
    this.dieAt = 0
    this.disk.crash(below => this.#random.below(below))
  }

  #countBlocks(level: Level): Level {
    const batch = level.batch.bind(level)
    // A chained batch of the simulator ends in a call with its operations.
    const counting = (operations: LevelOperation[] | undefined, options: LevelWrite): unknown => {
      if (operations === undefined) return batch()
      this.blocks += operations.filter(({ type, key }) => type === 'put' && readBlockKey(key) !== null).length
      return batch(operations, options)
    }
    return Object.assign(level, { batch: counting })
  }

  #issued(): void {
    this.effects++
    if (this.effects === this.failAt) this.disk.settings.ioErrorChance = 1
    if (this.effects !== this.dieAt) return
    this.crash()
    this.#died?.()
  }
}
