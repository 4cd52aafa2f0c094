// Deletes the blocks below the base of the log in the background, a part at a time, so that writes can run in between.
import type { Index } from '../../raft/types.ts'
import { blockBound } from './block-index.ts'
import { type Level, type LevelOperation, toCallback, unsynced } from './leveldb.ts'

const blocksMaxDefault = 1_024

interface BlockSweeperParts {
  readonly level: Level
  /** The number of blocks that one batch deletes. */
  readonly blocksMax?: number | undefined
  /** True once nothing more may be deleted. */
  readonly stopped: () => boolean
  /** Called when `running` has become false. */
  readonly ended: (error: Error | null) => void
}

/** Frees the disk space of compacted blocks. */
export class BlockSweeper {
  readonly #parts: BlockSweeperParts
  /** Blocks up to this index may still be on disk; 0 when there are none. */
  #upTo: Index = 0
  #running = false

  constructor(parts: BlockSweeperParts) {
    this.#parts = parts
  }

  get running(): boolean {
    return this.#running
  }

  /** Deletes the blocks up to `base`, the base of the log. It must be durable. */
  sweep(base: Index): void {
    this.#upTo = Math.max(this.#upTo, base)
    this.#begin()
  }

  #begin(): void {
    const { level, blocksMax = blocksMaxDefault, stopped } = this.#parts
    if (this.#upTo === 0 || this.#running || stopped()) return
    this.#running = true
    // A block that begins at or below the base also ends at or below it, since the base is the end of a block.
    const range = { gte: blockBound(0), lt: blockBound(this.#upTo + 1) }
    this.#upTo = 0
    const part = (from: Uint8Array): void => {
      toCallback(level.keys({ ...range, gte: from, limit: blocksMax, fillCache: false }).all(), (error, keys) => {
        if (error || stopped()) return this.#end(error)
        const last = keys.at(-1)
        if (last === undefined) return toCallback(level.compactRange(range.gte, range.lt), error => this.#end(error))
        const deletes = keys.map((key): LevelOperation => ({ type: 'del', key }))
        // From the first block on, the next part would have to pass all these deletions.
        const next = Buffer.concat([last, Buffer.alloc(1)])
        toCallback(level.batch(deletes, unsynced), error => (error ? this.#end(error) : part(next)))
      })
    }
    part(range.gte)
  }

  #end(error: Error | null): void {
    this.#running = false
    this.#parts.ended(error)
    this.#begin()
  }
}
