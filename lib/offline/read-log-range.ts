// Reads entries from the log of a stopped node, up to its first corrupt block, without changing the directory.
import { recordOffsets } from '../protocol/block.ts'
import type { Block, Index } from '../raft/types.ts'
import { isBootstrapped, withDirectoryCheck } from './check-directory.ts'
import { readLog } from './check-log.ts'
import { forEachBlockBatch, rescueIfNeeded, type TakeBlocks } from './rewrite-log.ts'

type TakeEntry = (block: Block, offset: number) => Promise<void> | undefined
type LogExtent = { readonly first: Index; readonly last: Index; readonly faults: readonly string[] }

/** Calls `take` with each intact entry in the range. The `faults` say why entries after `last` may be missing. */
export function readLogRange(directory: string, from: Index, to: Index, take: TakeEntry): Promise<LogExtent> {
  const takeBlocks: TakeBlocks = async blocks => {
    for (const block of blocks)
      for (const [number, offset] of recordOffsets(block).slice(0, -1).entries())
        if (block.first + number >= from && block.first + number <= to) await take(block, offset)
  }
  return withDirectoryCheck(directory, async (found, scratch) => {
    const { log, metadata, integrityFaults } = await rescueIfNeeded(directory, found, scratch)
    // A start passes over a corrupt block whose entries the state contains, but those entries cannot be listed.
    const intact = log.isCorruptionCovered ? { ...log, ...(await readLog(log.copy, metadata.metadata)) } : log
    if (intact.recovered !== null) await forEachBlockBatch(intact, takeBlocks, from, to)
    const { start, tail } = intact.recovered?.blockIndex ?? {}
    const faults = [...found.log.findings, ...integrityFaults, ...(metadata.metadata === null ? metadata.findings : [])]
    return { first: (start?.index ?? 0) + 1, last: tail?.index ?? 0, faults: isBootstrapped(found) ? faults : [] }
  })
}
