// Removes the bytes of deleted blocks of the log from LevelDB's files, and verifies that by reading the files.
//
// LevelDB's `compactRange` alone is not enough. It never rewrites a table on the lowest level unless a newer table
// overlaps it, so a block that was flushed together with its deletion stays. It also keeps what an open iterator can
// see, and it reports no errors. So a purge searches the tables for blocks that the database no longer has, writes new
// deletions over them, compacts that range, and repeats this until the search finds nothing.
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Env } from '../../base/env.ts'
import { StrettoError } from '../../base/errors/errors.ts'
import { systemErrorCode } from '../../base/errors/usage-error.ts'
import { sleep } from '../../base/process/sleep.ts'
import { isLevelTableName, keysWithValues } from './check-files.ts'
import type { LevelDatabase } from './level-database.ts'

const retryMs = 100
/** Lookups share their threads with the writes of the log, so each call is kept short. */
const keysPerLookup = 1_024

type Database = LevelDatabase<Uint8Array, Uint8Array>

interface PurgeParts {
  readonly database: Database
  readonly env: Pick<Env, 'after'>
  /** The keys of the blocks up to the base of the log. The `BlockSweeper` deletes them, and they never return. */
  readonly compacted: { readonly gte: Uint8Array; readonly lt: Uint8Array }
  /** True once the log is being closed or has failed. */
  readonly stopped: () => boolean
}

/**
 * Resolves when no file has a block up to the base, or a later block that has been deleted.
 * @throws StrettoError STOPPED, CORRUPT; or the error of a file operation
 */
export async function purgeBlocks({ database, env, compacted, stopped }: PurgeParts): Promise<void> {
  const pause = async (ms: number): Promise<void> => {
    await sleep(env, ms)
    if (stopped()) throw new StrettoError('STOPPED', 'the log is closed', { fate: 'not-applied' })
  }
  while ((await database.keys({ ...compacted, limit: 1, reverse: true }).all()).length > 0) await pause(retryMs)
  const writeAheadFiles = (await readdir(database.location)).filter(name => name.endsWith('.log'))
  const cleanTables = new Set<string>()
  for (;;) {
    // Even with an empty range, this turns the write-ahead file into a table and removes the files that nothing uses.
    await database.compactRange(new Uint8Array(1), new Uint8Array(1))
    const names = await readdir(database.location)
    let isClean = !writeAheadFiles.some(name => names.includes(name))
    for (const name of names.filter(each => isLevelTableName(each) && !cleanTables.has(each))) {
      await pause(0)
      const found = await purgeTable(database, name, compacted.lt)
      if (found === 'clean') cleanTables.add(name)
      if (found === 'rewritten') isClean = false
    }
    if (isClean) return
    await pause(retryMs)
  }
}

/**
 * Has LevelDB rewrite the table if it contains deleted blocks. After `rewritten`, the new tables must be searched. An
 * `incomplete` table is still being written, from new blocks or from tables that are searched in the same round.
 */
async function purgeTable(
  database: Database,
  name: string,
  compactedEnd: Uint8Array
): Promise<'clean' | 'rewritten' | 'incomplete'> {
  const isInUse = database.getProperty('leveldb.sstables').includes(`\n ${Number.parseInt(name, 10)}:`)
  let keys: Buffer[] | null
  try {
    keys = keysWithValues(await readFile(join(database.location, name)))
  } catch (error) {
    if (systemErrorCode(error) === 'ENOENT') return 'rewritten'
    throw error
  }
  if (keys === null && isInUse) throw new StrettoError('CORRUPT', `the file ${name} of the log is corrupt`)
  if (keys === null) return 'incomplete'
  const deleted = await deletedAmong(database, keys)
  const [first] = deleted
  if (first === undefined) return 'clean'
  // A leader may send a truncated block again, so its own key must not be deleted here. The keys that are one byte
  // shorter or longer lie next to it, and never exist.
  const from = Buffer.compare(first, compactedEnd) < 0 ? first : first.subarray(0, -1)
  const to = Buffer.concat([deleted.at(-1)!, Buffer.alloc(1)])
  await database.batch().del(from).del(to).write()
  await database.compactRange(from, to)
  return 'rewritten'
}

async function deletedAmong(database: Database, keys: readonly Buffer[]): Promise<Buffer[]> {
  const deleted: Buffer[] = []
  for (let at = 0; at < keys.length; at += keysPerLookup) {
    const part = keys.slice(at, at + keysPerLookup)
    // `hasMany` would be slow here: it uses an iterator, which passes over all following deletions for each key.
    const values: readonly (Uint8Array | undefined)[] = await database.getMany(part, { fillCache: false })
    deleted.push(...part.filter((_, number) => values[number] === undefined))
  }
  return deleted
}
