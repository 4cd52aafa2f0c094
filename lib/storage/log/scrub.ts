// Scrubs the log: slowly reads old blocks again, to find corruption while other nodes still have the records.

import type { Cancel, Env } from '../../base/env.ts'
import { isDescriptorShortage } from '../../base/errors/error-causes.ts'
import { StrettoError } from '../../base/errors/errors.ts'
import { type Index, lastIndexOf } from '../../raft/types.ts'
import { endOfSpan, type Log } from './log.ts'

export type ScrubbedLog = Pick<Log, 'base' | 'tail' | 'readFromDisk' | 'idAt'>

interface ScrubPace {
  /** Bytes per read, and the pause after each read in milliseconds. */
  readonly bytesMax: number
  readonly restMs: number
}

/** A range of log indexes, inclusive at both ends. */
export interface LogRange {
  readonly from: Index
  readonly upTo: Index
}

/** A block that is unreadable or does not match its key. */
export interface CorruptBlock {
  readonly error: Error
  /** The log must be compacted up to here to be rid of it. */
  readonly last: Index
}

/** Small blocks cost more by their number than by their bytes, so the rest is longer after more than these. */
const blocksPerRest = 512
/** A lack of descriptors says nothing about a block, so it is read again after this time. */
const shortageRestMs = 1_000
const paceDefault: ScrubPace = { bytesMax: 1_048_576, restMs: 100 }

/**
 * Verifies the part of the log in `range` once; blocks in memory are not read from disk. The scrub ends at the first
 * corruption and passes it to `report`, or null if there is none. `report` is not called after a cancel or after the
 * log was closed. `read` receives the number of valid bytes after each read.
 */
export function scrub(
  log: ScrubbedLog,
  range: LogRange,
  env: Env,
  report: (corruption: CorruptBlock | null) => void,
  read: (bytes: number) => void = () => {},
  pace: ScrubPace = paceDefault
): Cancel {
  let { from } = range
  let { bytesMax } = pace
  let cancelled = false
  let rest: Cancel | null = null
  const next = (): void => {
    from = Math.max(from, log.base.index + 1)
    if (from > Math.min(range.upTo, log.tail.index)) return report(null)
    log.readFromDisk(from, bytesMax, (error, blocks) => {
      if (cancelled || (error instanceof StrettoError && error.code === 'STOPPED')) return
      if (isDescriptorShortage(error)) return void (rest = env.after(shortageRestMs, next))
      if (error !== null && bytesMax === 1) return report({ error, last: endOfSpan(log, from) })
      // One of these blocks is corrupt: smaller reads find out which one.
      if (error !== null) bytesMax = Math.ceil(bytesMax / 4)
      // Null: the blocks were compacted or truncated during the read; the next read starts from the current log.
      else if (blocks !== null && blocks.length > 0) {
        from = lastIndexOf(blocks[blocks.length - 1]!) + 1
        read(blocks.reduce((sum, { bytes }) => sum + bytes.length, 0))
      }
      rest = env.after(pace.restMs * Math.max(1, (blocks?.length ?? 0) / blocksPerRest), next)
    })
  }
  rest = env.after(pace.restMs, next)
  return () => {
    cancelled = true
    rest?.()
  }
}
