// Corrupts the log of a stopped node through LevelDB, so that the files stay sound and only the blocks show the
// corruption.
import { join } from 'node:path'
import { createLogDatabase } from '../../../lib/storage/leveldb/create-database.ts'
import { blockBound, blocksEnd } from '../../../lib/storage/log/block-index.ts'

type LogDatabase = ReturnType<typeof createLogDatabase>

/** `blocks`: the keys of all blocks, in order. */
export async function changeLog(
  directory: string,
  change: (level: LogDatabase, blocks: readonly Uint8Array[]) => Promise<void>
): Promise<void> {
  const level = createLogDatabase(join(directory, 'log'))
  await level.open()
  await change(level, await level.keys({ gte: blockBound(0), lt: blocksEnd() }).all())
  await level.close()
}

/**
 * Neither the first block of its term nor one with a membership: a start does not read these if the
 * state contains them.
 */
const oldBlock = 5

export function corruptionOldBlock(directory: string): Promise<void> {
  return changeLog(directory, async (level, blocks) => {
    const key = blocks[oldBlock]!
    const bytes = Buffer.from((await level.get(key))!)
    bytes[bytes.length - 1]! ^= 1
    await level.put(key, bytes)
  })
}

export function removeOldBlock(directory: string): Promise<void> {
  return changeLog(directory, (level, blocks) => level.del(blocks[oldBlock]!))
}
