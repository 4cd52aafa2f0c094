// Writes the intact part of a log to a new database, and rescues a log whose database LevelDB cannot open.
import { truncate } from 'node:fs/promises'
import { join } from 'node:path'
import { isError } from '../base/errors/errors.ts'
import { exists } from '../base/process/absent-files.ts'
import { toPromise } from '../base/process/to-promise.ts'
import { type Block, lastIndexOf } from '../raft/types.ts'
import { withLogDatabase } from '../storage/leveldb/create-database.ts'
import { LevelDatabase } from '../storage/leveldb/level-database.ts'
import { stateDirectoryName, writeBase } from '../storage/log/base-record.ts'
import { baseKey, blockKey } from '../storage/log/block-index.ts'
import { type Level, type LevelOperation, synced } from '../storage/log/leveldb.ts'
import type { Metadata } from '../storage/log/metadata/format.ts'
import { readBlocks, type VerifyBlocks } from '../storage/log/read-blocks.ts'
import { checkWithLog, type DirectoryCheck } from './check-directory.ts'
import { type LogCheck, readLog } from './check-log.ts'
import { linkDatabase } from './temporary-directory.ts'

const pageBytesMax = 4_194_304

export type TakeBlocks = (blocks: readonly Block[]) => Promise<void>

/**
 * Calls `take` with the blocks of the checked log above its base, in order and in batches; each block is read and
 * verified. `first` and `last` limit that to the blocks with these indexes.
 * @throws StrettoError CORRUPT
 */
export function forEachBlockBatch(log: LogCheck, take: TakeBlocks, first = 1, last = Infinity): Promise<void> {
  const { blockIndex } = log.recovered!
  return withLogDatabase(log.copy, async level => {
    const upTo = blockIndex.tail.index
    for (let from = Math.max(first, blockIndex.start.index + 1); from <= Math.min(last, upTo); ) {
      const range = { from, upTo, bytesMax: pageBytesMax }
      const blocks = (await toPromise<VerifyBlocks>(done => readBlocks(level, blockIndex, range, done)))()
      if (isError(blocks)) throw blocks
      await take(blocks)
      from = lastIndexOf(blocks.at(-1)!) + 1
    }
  })
}

/**
 * Creates a database in the empty `directory` with the base and the intact blocks of the log; durable when it resolves.
 */
export function rewriteLog(log: LogCheck, directory: string): Promise<void> {
  return withLogDatabase(directory, async level => {
    await level.batch([{ type: 'put', key: baseKey(), value: writeBase(log.base!) }], synced)
    await forEachBlockBatch(log, blocks => writeBlocks(level, blocks))
  })
}

export async function writeBlocks(level: Pick<Level, 'batch'>, blocks: readonly Block[]): Promise<void> {
  const puts = blocks.map((block): LevelOperation => ({ type: 'put', key: blockKey(block), value: block.bytes }))
  await level.batch(puts, synced)
}

/** The check with a rescued log if LevelDB cannot open that of the directory; otherwise returns `check`. */
export async function rescueIfNeeded(
  directory: string,
  check: DirectoryCheck,
  scratch: string
): Promise<DirectoryCheck> {
  const { log, metadata } = check
  if (log.recovered !== null || log.newer || !log.files.isLevel || metadata.metadata === null) return check
  const rescued = await rescueLog(directory, log, metadata.metadata, scratch)
  const base = rescued.base?.base
  if (base !== undefined && !(await exists(join(directory, stateDirectoryName(base.state))))) {
    const findings = ['its readable part is older than the state']
    return { ...check, log: { ...rescued, base: null, recovered: null, findings } }
  }
  return { ...check, ...(await checkWithLog(directory, metadata, rescued, scratch, true)) }
}

/**
 * Rescues a log of which LevelDB has lost its own metadata: leaves out tables with a corrupt structure, truncates
 * LevelDB's log files before their corruption, and has LevelDB write new metadata for the rest. The result is verified
 * like any log, so old data that reappears this way does no harm.
 */
async function rescueLog(
  directory: string,
  { files }: LogCheck,
  metadata: Metadata,
  scratch: string
): Promise<LogCheck> {
  const from = join(directory, 'log')
  const copy = join(scratch, 'rescued')
  const lost = files.faults.filter(({ kind, file }) => kind === 'structure' && !file.startsWith('MANIFEST'))
  await linkDatabase(from, copy, { ...files, unused: [...files.unused, ...lost.map(({ file }) => file)] })
  for (const { file, soundBytes } of files.faults) {
    if (file.endsWith('.log') && soundBytes !== undefined) await truncate(join(copy, file), soundBytes)
  }
  await LevelDatabase.repair(copy)
  return { ...(await readLog(copy, metadata)), files }
}
