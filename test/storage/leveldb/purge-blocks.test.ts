// After a purge, no file of LevelDB has a deleted block, wherever LevelDB has put it.
import { truncateSync } from 'node:fs'
import { join } from 'node:path'
import { type Test, t } from 'tap'
import { createLogDatabase } from '../../../lib/storage/leveldb/create-database.ts'
import { purgeBlocks } from '../../../lib/storage/leveldb/purge-blocks.ts'
import { blockBound } from '../../../lib/storage/log/block-index.ts'
import { filesWith } from '../../helpers/files-with.ts'
import { temporaryDirectory } from '../../helpers/log/log-restarts.ts'
import { realEnv } from '../../helpers/time/real-time.ts'

const secret = 'PERSONAL'
const keyOf = (index: number): Buffer => Buffer.concat([blockBound(index), Buffer.alloc(17, 1)])

/** Opens a database with the blocks 1 to 3, of which the one at `secretAt` holds the secret. */
async function open(t: Test, secretAt: number) {
  const { directory, remove } = temporaryDirectory()
  const level = createLogDatabase(directory)
  t.teardown(() => level.close().then(remove))
  for (const index of [1, 2, 3]) await level.put(keyOf(index), Buffer.from(index === secretAt ? secret : 'public'))
  const flush = () => level.compactRange(blockBound(0), blockBound(9))
  const purge = (base: number, stopped = () => false) =>
    purgeBlocks({ database: level, env: realEnv, compacted: { gte: blockBound(0), lt: blockBound(base + 1) }, stopped })
  return { directory, level, flush, purge }
}

for (const [kind, index, base] of [
  ['compacted', 1, 1],
  ['truncated', 3, 0]
] as const) {
  for (const file of ['log', 'ldb']) {
    t.test(`a ${kind} block leaves the .${file} file that also has its deletion`, async t => {
      const { directory, level, flush, purge } = await open(t, index)
      await level.del(keyOf(index))
      if (file === 'ldb') await flush()
      t.match(filesWith(directory, secret).join(), `.${file}`)
      await purge(base)
      t.same(filesWith(directory, secret), [])
      t.equal((await level.keys().all()).length, 2)
    })
  }
}

t.test('a purge does not end before the sweeper has deleted a block, or while an iterator keeps it', async t => {
  const { directory, level, flush, purge } = await open(t, 1)
  const purgeForAWhile = () => {
    let pauses = 0
    return purge(1, () => ++pauses > 6)
  }
  await flush()
  await t.rejects(purgeForAWhile(), { code: 'STOPPED' })
  const iterator = level.keys()
  await level.del(keyOf(1))
  await t.rejects(purgeForAWhile(), { code: 'STOPPED' })
  await iterator.close()
  await purge(1)
  t.same(filesWith(directory, secret), [])
})

t.test('a table that cannot be searched fails the purge', async t => {
  const { directory, flush, purge } = await open(t, 1)
  await flush()
  truncateSync(join(directory, filesWith(directory, secret)[0]!), 200)
  await t.rejects(purge(0), { code: 'CORRUPT' })
})
