// The deletion of compacted blocks, a part at a time.
import { t } from 'tap'
import { createLogDatabase } from '../../../lib/storage/leveldb/create-database.ts'
import { baseKey, blockKey } from '../../../lib/storage/log/block-index.ts'
import { BlockSweeper } from '../../../lib/storage/log/block-sweeper.ts'
import { type Level, type LevelOperation, type LevelRange, unsynced } from '../../../lib/storage/log/leveldb.ts'
import { block, call } from '../../helpers/log/log-blocks.ts'
import { temporaryDirectory } from '../../helpers/log/log-restarts.ts'

function keyOf(first: number): Uint8Array {
  return blockKey(block({ index: first - 1, term: 1, chain: first }, 1, 1))
}

void t.test('each part begins after the blocks that the parts before it have deleted', async t => {
  const { directory, remove } = temporaryDirectory()
  const level: Level = createLogDatabase(directory)
  await level.open()
  t.teardown(async () => {
    await level.close()
    remove()
  })
  const blocks = Array.from({ length: 5000 }, (_, at) => keyOf(at + 1))
  const value = new Uint8Array(1)
  const rows = [baseKey(), ...blocks].map((key): LevelOperation => ({ type: 'put', key, value }))
  await level.batch(rows, unsynced)
  const ranges: LevelRange[] = []
  const keys = level.keys.bind(level)
  level.keys = range => {
    ranges.push(range)
    return keys(range)
  }
  await call<void>(done => new BlockSweeper({ level, stopped: () => false, ended: done }).sweep(4000))
  t.equal(ranges.length, 5)
  for (const [part, { gte }] of ranges.slice(1).entries()) {
    const last = blocks[Math.min(4000, 1024 * (part + 1)) - 1]!
    t.ok(Buffer.compare(gte, last) > 0, `part ${part + 2}`)
  }
  const everything = { gte: new Uint8Array(1), lt: new Uint8Array([255]) }
  t.same(await keys(everything).all(), [baseKey(), ...blocks.slice(4000)], 'the base record and later blocks stay')
})
