// Watches with `latest`: what their program has not taken is merged, so that it is never late by more than one batch.
import { deepStrictEqual } from 'node:assert/strict'
import fc from 'fast-check'
import { t } from 'tap'
import { aheadBytesMin } from '../../../lib/client/core/credit-window.ts'
import type { WatchStream } from '../../../lib/client/watch/watch.ts'
import type { Batch } from '../../../lib/client/watch/watch-options.ts'
import { readControlFrame } from '../../../lib/protocol/client.ts'
import { changeKind, packChange } from '../../../lib/protocol/kv/watches.ts'
import { pack } from '../../../lib/protocol/msgpack.ts'
import { writeEvents, writeProgress } from '../../../lib/protocol/watch.ts'
import { entry, put, WatchClient } from '../../helpers/client/watch-client.ts'

const runs = Number(process.env['FC_RUNS'] ?? 100)

async function take(watch: WatchStream): Promise<Batch<string>> {
  return ((await watch.next()) as IteratorYieldResult<Batch<string>>).value
}

function changesOf(batch: Batch<string>): unknown[] {
  return batch.changes.map(({ type, entry }) => [type, entry.key, entry.value, entry.modRevision])
}

t.test('changes that wait are merged into one batch with the last change of each key', async t => {
  const client = new WatchClient()
  const watch = client.watch({ prefix: '', latest: true, previous: true })
  client.receive(writeProgress({ revision: 1, numbers: [1] }))
  const first = take(watch)
  client.receive(put(1, 2, 'a', '1'))
  t.strictSame(changesOf(await first), [['put', 'a', '1', 2]], 'a program that waits gets a change at once')
  client.receive(put(1, 3, 'a', '2'))
  client.receive(put(1, 4, 'b', '1'))
  const changes = [
    packChange({ kind: changeKind.put, entry: entry('c', 'x', 5), previous: null }),
    packChange({ kind: changeKind.delete, entry: entry('b', null, 5), previous: entry('b', '1', 4) })
  ]
  client.receive(writeEvents(5, pack(changes), [{ number: 1, positions: null }]))
  client.receive(put(1, 6, 'a', '3'))
  const merged = await take(watch)
  t.equal(merged.revision, 6)
  t.strictSame(changesOf(merged), [
    ['put', 'c', 'x', 5],
    ['delete', 'b', null, 5],
    ['put', 'a', '3', 6]
  ])
  t.match(merged.changes[1], { previous: { value: '1' } })
})

t.test('keys whose bytes are no UTF-8 stay apart, and so does what a mark separates', async t => {
  const client = new WatchClient()
  const watch = client.watch({ prefix: '', latest: true, progress: '1s' })
  client.receive(writeProgress({ revision: 1, numbers: [1] }))
  t.match(await take(watch), { revision: 1, progress: true })
  for (const byte of [0xfe, 0xff]) {
    const key = new Uint8Array([byte])
    const change = packChange({ kind: changeKind.put, entry: { ...entry('', 'x', byte), key }, previous: undefined })
    client.receive(writeEvents(byte, pack([change]), [{ number: 1, positions: null }]))
  }
  client.receive(writeProgress({ revision: 300, numbers: [1] }))
  client.receive(put(1, 301, 'k', '1'))
  t.equal((await take(watch)).changes.length, 2)
  t.match(await take(watch), { revision: 300, progress: true })
  t.strictSame(changesOf(await take(watch)), [['put', 'k', '1', 301]])
})

t.test('a program that does not read uses no more credit than the last change of each key', async t => {
  const client = new WatchClient()
  const watch = client.watch({ key: 'k', latest: true })
  client.path!.take()
  client.receive(writeProgress({ revision: 1, numbers: [1] }))
  const value = 'x'.repeat(50_000)
  let credit = aheadBytesMin
  for (let revision = 2; revision < 50; revision++) {
    client.receive(put(1, revision, 'k', value))
    credit -= 64 + 1 + value.length
    client.turn()
    for (const frame of client.path!.take()) credit += readControlFrame(frame).amount
    t.ok(credit > 0, `revision ${revision}`)
  }
  t.strictSame(changesOf(await take(watch)), [['put', 'k', value, 49]])
})

t.test('whenever the program reads, it ends with the state of the store', async t => {
  const step = fc.record({
    key: fc.constantFrom('a', 'b', 'c'),
    value: fc.option(fc.constantFrom('1', '2')),
    reads: fc.boolean()
  })
  const property = fc.asyncProperty(fc.array(step, { maxLength: 30, size: 'max' }), async steps => {
    const client = new WatchClient()
    const watch = client.watch({ prefix: '', latest: true })
    client.receive(writeProgress({ revision: 1, numbers: [1] }))
    const store = new Map<string, string>()
    const copy = new Map<string, string>()
    let seen = 1
    const read = async (): Promise<void> => {
      const batch = await take(watch)
      for (const { entry } of batch.changes) {
        if (entry.modRevision <= seen) throw new Error(`revision ${entry.modRevision} after ${seen}`)
        seen = entry.modRevision
        if (entry.value === null) copy.delete(entry.key)
        else copy.set(entry.key, entry.value)
      }
    }
    let revision = 1
    let isRead = true
    for (const { key, value, reads } of steps) {
      revision++
      const kind = value === null ? changeKind.delete : changeKind.put
      const change = packChange({ kind, entry: entry(key, value, revision), previous: undefined })
      client.receive(writeEvents(revision, pack([change]), [{ number: 1, positions: null }]))
      if (value === null) store.delete(key)
      else store.set(key, value)
      isRead = reads
      if (reads) await read()
    }
    if (!isRead) await read()
    deepStrictEqual([seen, new Map(copy)], [revision, store])
  })
  await t.resolves(fc.assert(property, { numRuns: runs }))
})
