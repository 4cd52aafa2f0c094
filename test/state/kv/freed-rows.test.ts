// A query frees the large rows that it has read from disk, and nothing that the cache or a memtable still has.
import { t } from 'tap'
import { isFreeable } from '../../../lib/base/process/free-bytes.ts'
import { packGet } from '../../../lib/protocol/kv/queries.ts'
import { pack } from '../../../lib/protocol/msgpack.ts'
import { bytes, Harness, plain, promised, put, Records } from './harness.ts'

t.test('concurrent and repeated gets stay whole, with a cache of any size', async t => {
  const directory = t.testdir()
  const keys = ['a', 'b', 'c', 'd']
  const contentOf = (key: string): string => key.repeat(50_000)
  for (const cleanCacheBytesMax of [0, 120_000, 1_000_000]) {
    const log = new Records()
    const harness = await new Harness(`${directory}/${cleanCacheBytesMax}`, {
      tableBytesMax: 1e7,
      cleanCacheBytesMax
    }).open()
    await harness.apply(log.commands(keys.map(key => put(key, contentOf(key)))))
    await harness.flush(log.last)
    await harness.apply(log.commands([put('d', contentOf('d'))]))
    const reads = t.capture(harness.store, 'get', harness.store.get.bind(harness.store))
    const ask = async (key: string, at: number): Promise<boolean> => {
      const get = { op: 'get', key: bytes(key), atRevision: 0 } as const
      // A count delays the answer, so other queries end while this one still needs its row.
      const [, entry] = await harness.ask(get, at % 3 === 0 ? { op: 'count', from: bytes(''), to: null } : get)
      return plain(entry)?.value === contentOf(key)
    }
    for (let round = 0; round < 5; round++) t.ok((await Promise.all([...keys, ...keys].map(ask))).every(Boolean))
    t.strictSame([...new Set(reads().map(read => 'returned' in read && read.returned?.length))], [0])
    const answer = await promised<Uint8Array>(done => harness.machine.query(pack([packGet(bytes('a'), 0)]), done))
    t.ok(isFreeable(new Uint8Array(answer.buffer, 0, harness.machine.answerReservedBytes + answer.length)))
    await harness.close()
  }
})
