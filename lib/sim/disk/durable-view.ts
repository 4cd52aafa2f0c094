// What would remain of a node after a power failure now. The checks use it after every event, so it is updated
// incrementally.

import { readBlock } from '../../protocol/block.ts'
import type { ChainedLogId, HardState, Index, LogStart, Term } from '../../raft/types.ts'
import { type BaseRecord, readBase } from '../../storage/log/base-record.ts'
import {
  type BlockInfo,
  baseKey,
  blockBound,
  blocksEnd,
  readBlockKey,
  summaryKey
} from '../../storage/log/block-index.ts'
import { OpenError } from '../../storage/log/errors.ts'
import { type Metadata, readMetadata, type SlotContent } from '../../storage/log/metadata/format.ts'
import { parseSummary } from '../../storage/log/summary.ts'
import { latinTextOf } from '../latin-text.ts'
import type { DatabaseObserver, DatabaseWrite, Row, SimDatabase } from './sim-database.ts'
import type { SlotImage } from './sim-slots.ts'

const baseText = latinTextOf(baseKey())
const summaryText = latinTextOf(summaryKey())
const endText = latinTextOf(blocksEnd())
const noHard: HardState = { term: 0, vote: null }
const nothingRead: SlotRead = { bytes: null, content: null }
const nothingAcknowledged: ChainedLogId = { index: 0, term: 0, chain: 0 }

/** Assumes that all unsynced data is lost. Uses only the keys of blocks, not their bytes. */
export class PowerCutView implements DatabaseObserver {
  #database: SimDatabase
  #slots: SlotImage
  #read: readonly [SlotRead, SlotRead] = [nothingRead, nothingRead]
  #metadata: Metadata | null = null
  #base: LogStart | null = null
  #last: ChainedLogId | null = null

  constructor(database: SimDatabase, slots: SlotImage) {
    this.#database = database
    this.#slots = slots
    this.show(database, slots)
  }

  /** Observes another database and other slots. */
  show(database: SimDatabase, slots: SlotImage): void {
    this.#database = database
    this.#slots = slots
    database.observer = this
    this.rebuilt()
  }

  /** The newer intact slot; null if none was written or both are corrupt. */
  get metadata(): Metadata | null {
    const [first, second] = this.#slots.durable
    const [a, b] = this.#read
    if (a.bytes !== first || b.bytes !== second) {
      this.#read = [a.bytes === first ? a : readSlot(first), b.bytes === second ? b : readSlot(second)]
      this.#metadata = newer(this.#read[0].content, this.#read[1].content)
    }
    return this.#metadata
  }

  get hardState(): HardState {
    return this.metadata?.hardState ?? noHard
  }

  get acknowledged(): ChainedLogId {
    return this.metadata?.acknowledged ?? nothingAcknowledged
  }

  /** Empty before the first start. */
  get incarnation(): string {
    return this.metadata?.incarnation ?? ''
  }

  /** Null if there is no log, or its base record is corrupt. */
  get base(): LogStart | null {
    return this.#base
  }

  /** The end of the summary, if the next block continues it. A node tolerates missing blocks up to there. */
  get summarized(): ChainedLogId | null {
    const { durable } = this.#database
    const bytes = durable.get(summaryText)?.value
    const end = bytes && this.#base && parseSummary(bytes, this.#base, Number.POSITIVE_INFINITY)?.tail
    if (!end) return null
    const next = durable.getPairOrNextHigher(latinTextOf(blockBound(end.index + 1)))
    const block = next === undefined ? null : readBlock(next[1].value)
    return block?.first === end.index + 1 && block.previousChain === end.chain ? end : null
  }

  /** The last entry that is reached from the base, or from the end of the summary, without a gap. */
  get last(): ChainedLogId | null {
    return this.#last
  }

  /** The entry at `index`, if it is the base or ends a block. */
  endAt(index: Index): { readonly term: Term; readonly chain: number } | null {
    if (this.#base === null || this.#last === null || index < this.#base.index || index > this.#last.index) return null
    if (index === this.#last.index) return this.#last
    if (index === this.#base.index) return this.#base
    return this.#blockEndAt(index)
  }

  /** The block that contains `index`, or null. */
  blockOf(index: Index): { readonly info: BlockInfo; readonly row: Row } | null {
    if (this.#base === null || this.#last === null || index <= this.#base.index || index > this.#last.index) return null
    const pair = this.#database.durable.nextLowerPair(latinTextOf(blockBound(index + 1)))
    const info = pair === undefined ? null : readBlockKey(pair[1].key)
    return pair === undefined || info === null || lastIn(info) < index ? null : { info, row: pair[1] }
  }

  /** Usually the block that begins at or below `index`. After corruption, there may be others beside it. */
  #blockEndAt(index: Index): BlockInfo | null {
    const rows = this.#database.durable
    let text = latinTextOf(blockBound(index + 1))
    let first: Index | null = null
    for (;;) {
      const pair = rows.nextLowerPair(text)
      const info = pair === undefined ? null : readBlockKey(pair[1].key)
      if (pair === undefined || info === null || (first !== null && info.first !== first)) return null
      if (lastIn(info) === index) return info
      text = pair[0]
      first = info.first
    }
  }

  changed({ text, key, value }: DatabaseWrite): void {
    if (text === baseText) return this.#rebase(value)
    const info = readBlockKey(key)
    if (info === null || this.#base === null || this.#last === null) return
    if (value !== null) {
      if (info.first === this.#last.index + 1) this.#extend(this.#last)
    } else if (info.first > this.#base.index && info.first <= this.#last.index) {
      const before = info.first - 1
      const end = before === this.#base.index ? this.#base : this.#blockEndAt(before)
      if (end === null) this.#extend(this.#base)
      else this.#extend({ index: before, term: end.term, chain: end.chain })
    }
  }

  rebuilt(): void {
    this.#base = null
    this.#last = null
    this.#rebase(this.#database.durable.get(baseText)?.value ?? null)
  }

  #rebase(value: Uint8Array | null): void {
    const record: BaseRecord | OpenError | null = value === null ? null : readBase(value)
    if (record === null || record instanceof OpenError) {
      this.#base = null
      this.#last = null
      return
    }
    const { base } = record
    const end = this.endAt(base.index)
    this.#base = base
    // Compaction keeps the entries after the new base.
    if (end !== null && end.term === base.term && end.chain === base.chain) return
    this.#extend(base)
  }

  /** Follows the blocks from `from` on, as opening the log does. */
  #extend({ index, term, chain }: ChainedLogId): void {
    let last: ChainedLogId = { index, term, chain }
    let pair = this.#database.durable.getPairOrNextHigher(latinTextOf(blockBound(index + 1)))
    while (pair !== undefined && pair[0] < endText) {
      const info = readBlockKey(pair[1].key)
      if (info === null || info.first !== last.index + 1 || info.term < last.term) break
      last = { index: lastIn(info), term: info.term, chain: info.chain }
      pair = this.#database.durable.nextHigherPair(pair[0])
    }
    this.#last = last
    const summarized = pair === undefined ? null : this.summarized
    if (summarized !== null && summarized.index > last.index) this.#extend(summarized)
  }
}

interface SlotRead {
  readonly bytes: Uint8Array | null
  readonly content: SlotContent
}

function readSlot(bytes: Uint8Array | null): SlotRead {
  return { bytes, content: bytes && readMetadata(bytes) }
}

function lastIn({ first, count }: BlockInfo): Index {
  return first + count - 1
}

function newer(first: SlotContent, second: SlotContent): Metadata | null {
  const a = first === 'newer' ? null : first
  const b = second === 'newer' ? null : second
  if (a === null || b === null) return (a ?? b)?.metadata ?? null
  return (b.sequence > a.sequence ? b : a).metadata
}
