// Finds the revision to compact at, by the age and the size of the history.
import { readU64 } from '../../../base/bytes.ts'
import type { EagerDone, Env } from '../../../base/env.ts'
import { inTurns } from '../../../base/in-turns.ts'
import { blockHeaderBytes, recordOffset } from '../../../protocol/record.ts'
import type { Index } from '../../../raft/types.ts'
import { allFlushRows, indexOfFlushRow, revisionOfFlushRow } from '../../../storage/rows/row-format.ts'
import type { RowStore } from '../../../storage/rows/row-store.ts'
import type { RecordReader } from './record-reader.ts'

export interface RetentionPolicy {
  /** Changes older than this cluster time in milliseconds may be compacted; null for no limit by age. */
  readonly before: number | null
  /** The log may be compacted to this size; null for no limit by size. */
  readonly bytes: number | null
}

interface RetentionParts {
  readonly store: RowStore
  readonly env: Env
  readonly records: RecordReader
}

/** Revision of the store at a flush, and the last record that it contains. */
interface FlushPoint {
  readonly revision: number
  readonly index: Index
}

/**
 * Returns the revision of the newest flush that exceeds one of the limits, 0 if there is none: all later changes are
 * kept.
 */
export function findCompactionRevision(
  { store, env, records }: RetentionParts,
  policy: RetentionPolicy,
  done: EagerDone<number>
): void {
  const { before, bytes } = policy
  const endBySize = (): Index => (bytes === null ? records.base : records.endBefore(bytes))
  // Most calls end here, without a read.
  if (before === null && endBySize() <= records.base) return done(null, 0)
  readFlushes(store, env, (error, all) => {
    if (error !== null) return done(error, 0)
    const { base } = records
    const flushes = all.filter(({ index }) => index > base)
    const end = endBySize()
    // The first flush that contains all records to compact, or the newest flush.
    const beyond = end <= base ? undefined : (flushes.find(({ index }) => index >= end) ?? flushes.at(-1))
    const least = beyond?.revision ?? 0
    if (before === null) return done(null, least)
    newestBefore(records, flushes, before, (error, aged) => done(error, Math.max(least, aged)))
  })
}

function readFlushes(store: RowStore, env: Env, done: EagerDone<readonly FlushPoint[]>): void {
  const flushes: FlushPoint[] = []
  const rows = store.rows(allFlushRows)
  const read = (): boolean => {
    if (!rows.next()) return false
    const index = indexOfFlushRow(rows.key, rows.value)
    if (index !== null) flushes.push({ revision: revisionOfFlushRow(rows.key), index })
    return true
  }
  inTurns(env, read, error => {
    rows.close()
    done(error, flushes)
  })
}

/** Binary search: cluster time never decreases along the log. */
function newestBefore(
  records: RecordReader,
  flushes: readonly FlushPoint[],
  before: number,
  done: EagerDone<number>
): void {
  let low = 0
  let high = flushes.length
  const step = (): void => {
    if (low === high) return done(null, low === 0 ? 0 : flushes[low - 1]!.revision)
    const middle = (low + high) >>> 1
    records.blocks(flushes[middle]!.index, 0, (error, blocks) => {
      const block = blocks?.[0]
      if (error !== null || block === undefined) return done(error, 0)
      if (readU64(block.bytes, blockHeaderBytes + recordOffset.time) <= before) low = middle + 1
      else high = middle
      step()
    })
  }
  step()
}
