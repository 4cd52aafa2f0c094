// Reads the part of a corrupt log that follows the end of the state: a new cluster needs nothing before it.

import { toPromise } from '../base/process/to-promise.ts'
import { readBlock } from '../protocol/block.ts'
import type { ChainedLogId, LogId } from '../raft/types.ts'
import { withLogDatabase } from '../storage/leveldb/create-database.ts'
import { writeBase } from '../storage/log/base-record.ts'
import { baseKey, blockBound, blocksEnd, readBlockKey } from '../storage/log/block-index.ts'
import { integrityFaults } from '../storage/log/integrity.ts'
import { type Level, readKeys, synced } from '../storage/log/leveldb.ts'
import type { DirectoryCheck } from './check-directory.ts'
import { hasUnusedBlocks, readLog } from './check-log.ts'

/**
 * If the log has corrupt blocks, cuts the copy of the log so that it begins where the intact state ends, and returns
 * the new check. Otherwise returns `check`.
 */
export async function skipCorruptionBeforeState(check: DirectoryCheck): Promise<DirectoryCheck> {
  const { log, state, metadata } = check
  const acknowledged = metadata.metadata?.acknowledged
  if (log.base === null || acknowledged === undefined || state === null || !state.isSound || state.applied === null) {
    return check
  }
  if ((!log.isCorruptionCovered && !hasUnusedBlocks(log)) || state.applied.index <= log.base.base.index) return check
  const { base: record } = log
  const { applied } = state
  await withLogDatabase(log.copy, async level => {
    const start = await findStart(level, record.base.index, applied, acknowledged)
    const base = { ...record.base, ...start, membership: log.membership! }
    await level.batch([{ type: 'put', key: baseKey(), value: writeBase({ ...record, base }) }], synced)
  })
  const after = { ...log, ...(await readLog(log.copy, metadata.metadata)), isCorruptionCovered: false }
  if (after.recovered === null) return check
  const { blockIndex } = after.recovered
  const { tail } = blockIndex
  // Old blocks can reappear in a corrupt database. The chain at the last acknowledged record shows that
  // these are the right ones.
  const isForeign = acknowledged.index <= tail.index && integrityFaults(blockIndex, acknowledged, null).length > 0
  return isForeign ? check : { ...check, log: after }
}

/** Where the first block begins that has records after `applied`; `applied` if it cannot be read. */
async function findStart(
  level: Level,
  base: number,
  applied: LogId,
  acknowledged: ChainedLogId
): Promise<ChainedLogId> {
  const next = applied.index + 1
  const keys: Uint8Array[] = []
  const take = (key: Uint8Array): void => {
    const info = readBlockKey(key)
    if (info !== null && info.first <= next && next < info.first + info.count) keys.push(key)
  }
  await toPromise(done => readKeys(level, { gte: blockBound(base + 1), lt: blocksEnd() }, take, done))
  for (const key of keys) {
    // One that LevelDB cannot read is corrupt, too.
    const bytes = await Promise.resolve(level.get(key)).catch(() => undefined)
    const block = bytes === undefined ? null : readBlock(bytes)
    if (block === null || block.first !== readBlockKey(key)?.first) continue
    const index = block.first - 1
    return { index, term: index === applied.index ? applied.term : block.term, chain: block.previousChain }
  }
  return { ...applied, chain: acknowledged.index === applied.index ? acknowledged.chain : 0 }
}
