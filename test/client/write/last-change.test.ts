// The search for the last pending write of a key, while batches gain and lose writes.
import assert from 'node:assert/strict'
import fc from 'fast-check'
import { t } from 'tap'
import { storeCommand } from '../../../lib/client/store-requests.ts'
import { encodeText } from '../../../lib/client/values/encoding.ts'
import { findLastChange } from '../../../lib/client/write/last-change.ts'
import { PendingWrite } from '../../../lib/client/write/write-batch.ts'

const incrementOf = (key: string) => new PendingWrite(storeCommand({ op: 'increment', key: encodeText(key), by: 1 }))

t.test('it finds what a search of all writes finds', async t => {
  const key = fc.constantFrom('a', 'b', 'c')
  const step = fc.tuple(fc.constantFrom('add', 'add', 'remove', 'ask'), fc.nat(1), key, fc.nat())
  const property = fc.property(fc.array(step, { maxLength: 60, size: 'max' }), steps => {
    const batches: PendingWrite[][] = [[], []]
    const keys = new Map<PendingWrite, string>()
    for (const [action, batch, key, at] of steps) {
      const writes = batches[batch]!
      if (action === 'remove') writes.splice(at % writes.length, 1)
      else if (action === 'add') keys.set(writes[writes.push(incrementOf(key)) - 1]!, key)
      else
        assert.equal(
          findLastChange(batches, [key]),
          batches.flat().findLast(write => keys.get(write) === key)
        )
    }
  })
  t.doesNotThrow(() => fc.assert(property, { numRuns: 300 }))
})

t.test('it reads each write once, however many calls ask', async t => {
  const writes: PendingWrite[] = []
  let reads = 0
  while (writes.length < 100) {
    const write = incrementOf('a')
    const { command } = write
    writes.push(Object.defineProperty(write, 'command', { get: () => (reads++, command) }))
    findLastChange([writes], ['b'])
  }
  t.equal(reads, 100)
})
