// The block cache of the tree: what it saves, what it must not hide, and its bound.
import { t } from 'tap'
import type { RowBlock } from '../../../lib/storage/lsm/block.ts'
import { BlockCache, type CachedBlocks } from '../../../lib/storage/lsm/block-cache.ts'
import type { TableDirectory } from '../../../lib/storage/lsm/table-directory.ts'
import { createHarness, type Harness, read, withOperations } from './harness.ts'

const value = 'x'.repeat(200)
const key = (number: number): string => `key/${String(number).padStart(5, '0')}`

/** Counts the reads of table files; `spoil` makes them return other bytes. */
function watched() {
  const disk = { reads: 0, spoil: false }
  const wrap = (directory: TableDirectory): TableDirectory =>
    withOperations(directory, {
      open: name => {
        const file = directory.open(name)
        return {
          size: file.size,
          read: (into, offset) => {
            disk.reads++
            const length = file.read(into, offset)
            if (disk.spoil) into.fill(0xff)
            return length
          },
          close: () => file.close()
        }
      }
    })
  return { disk, wrap }
}

function rangeOf(harness: Harness, from: number, to: number): number {
  const rows = harness.tree.rows({ from: Buffer.from(key(from)), to: Buffer.from(key(to)) }, false)
  let count = 0
  while (rows.next()) count++
  rows.close()
  return count
}

t.test('lookups and ranges share blocks in memory, and a view reads the disk', async t => {
  const { disk, wrap } = watched()
  const harness = createHarness(wrap)
  await harness.write(Array.from({ length: 2000 }, (_, number) => [key(number), value]))
  t.equal(rangeOf(harness, 100, 300), 200)
  const { reads } = disk
  disk.spoil = true
  t.equal(rangeOf(harness, 100, 300), 200, 'a repeated range')
  t.equal(harness.tree.get(Buffer.from(key(200)))?.toString(), value, 'a lookup within the range')
  t.equal(disk.reads, reads, 'nothing was read from disk again')
  const view = harness.tree.view()
  t.throws(() => read(view), { code: 'CORRUPT' }, 'a view meets corruption of blocks that are in memory')
  t.throws(() => harness.tree.get(Buffer.from(key(1900))), { code: 'CORRUPT' }, 'a block is checked when it is read')
  view.close()
  disk.spoil = false
  t.equal(harness.tree.get(Buffer.from(key(1900)))?.toString(), value, 'a corrupt block is not kept')
  await harness.end()
})

t.test('a lookup that keeps its block does so from the second time on', async t => {
  const { disk, wrap } = watched()
  const harness = createHarness(wrap)
  await harness.write(Array.from({ length: 2000 }, (_, number) => [key(number), value]))
  const readsOf = (number: number, keepsBlock: boolean): number => {
    const { reads } = disk
    t.equal(harness.tree.get(Buffer.from(key(number)), keepsBlock)?.toString(), value)
    return disk.reads - reads
  }
  readsOf(0, false)
  t.same(
    [1, 2, 3, 4].map(() => readsOf(1000, true)),
    [1, 1, 0, 0]
  )
  t.same(
    [1, 2, 3, 4].map(() => readsOf(500, false)),
    [1, 1, 1, 1],
    'other lookups keep none'
  )
  await harness.end()
})

t.test('the cache stays within its bound, and keeps what is read often', async t => {
  const cache = new BlockCache(1_048_576)
  const table: CachedBlocks = new Map()
  const readBlock = (number: number): void => {
    const bytes = cache.allocate(4096)
    bytes.fill(number)
    const block: RowBlock = { bytes, start: 0, rows: 2, offsetsAt: 4096 - 16, recentlyRead: false }
    cache.keep(table, number, block)
  }
  readBlock(7)
  for (let number = 100; number < 2100; number++) {
    readBlock(number)
    table.get(7)!.recentlyRead = true
    if (cache.bytes > 1_048_576) t.fail(`${cache.bytes} bytes`)
  }
  t.equal(table.get(7)!.bytes[0], 7)
  t.notOk(table.has(100), 'a block that was read once has made room')
  t.ok(table.size > 200, 'the memory is used')
})

t.test('a block larger than the cache can be read', async t => {
  const harness = createHarness()
  const large = 'x'.repeat(12_000_000)
  await harness.write([
    ['a', large],
    ['b', large]
  ])
  t.equal(harness.tree.get(Buffer.from('a'))?.length, large.length)
  t.equal(harness.tree.get(Buffer.from('b'))?.length, large.length)
  await harness.end()
})
