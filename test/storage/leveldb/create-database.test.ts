// The native memory that LevelDB's package keeps for closed iterators.
import { t } from 'tap'
import { withLogDatabase } from '../../../lib/storage/leveldb/create-database.ts'

const valueBytes = 1_048_576
const reads = 300
const range = { gte: Uint8Array.of(1), lt: Uint8Array.of(2) }

t.test('a closed iterator holds no copy of its rows, although it has not been collected', t =>
  withLogDatabase(t.testdir(), async level => {
    await level.put(Uint8Array.of(1), new Uint8Array(valueBytes).fill(7))
    for (const options of [range, { ...range, reverse: true, limit: 1 }]) {
      const closed: unknown[] = []
      const before = process.memoryUsage.rss()
      let bytes = 0
      while (closed.length < reads) {
        const rows = level.iterator(options)
        bytes += (await rows.nextv(10))[0]![1].length
        await rows.close()
        closed.push(rows)
      }
      t.equal(bytes, reads * valueBytes)
      const grownBytes = process.memoryUsage.rss() - before
      t.ok(grownBytes < bytes / 2, `the process has grown by ${Math.round(grownBytes / valueBytes)} MiB`)
    }
  })
)

t.test('the database closes with iterators that are unused or still reading', async t => {
  const iterators = await withLogDatabase(t.testdir(), async level => {
    await level.put(Uint8Array.of(1), Uint8Array.of(7))
    return { unused: level.iterator(range), read: level.iterator(range).nextv(1) }
  })
  t.equal((await iterators.read).length, 1)
  await t.rejects(iterators.unused.nextv(1), { code: 'LEVEL_ITERATOR_NOT_OPEN' })
})

t.test('an iterator closes in a database without a readable row', t =>
  withLogDatabase(t.testdir(), async level => {
    t.same(await level.iterator(range).all(), [])
    t.same(await level.iterator({ ...range, reverse: true }).all(), [])
  })
)
