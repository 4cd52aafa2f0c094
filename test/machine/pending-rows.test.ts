// A scan of the pending rows agrees with a plain map, and does not step over the same deletions again and again.
import assert from 'node:assert/strict'
import fc from 'fast-check'
import { t } from 'tap'
import { PendingRows } from '../../lib/machine/run/rows/pending-rows.ts'
import { firstRows, type StoredRow, scanOrdered } from '../../lib/machine/run/rows/stored-rows.ts'
import { OrderedKeys } from '../../lib/storage/rows/ordered-keys.ts'

const value = Uint8Array.of(1)
const keyOf = (number: number): string => String(number).padStart(4, '0')
const keysOf = (rows: Iterable<StoredRow>): string[] => Array.from(rows, row => row.key)

function setUp(count: number) {
  const applied = new OrderedKeys<StoredRow>()
  for (let number = 0; number < count; number++) applied.set(keyOf(number), { key: keyOf(number), value })
  const cost = { rows: 0 }
  const pending = new PendingRows({
    get: key => applied.get(key)?.value ?? null,
    *scan(range, reverse = false) {
      for (const row of scanOrdered(applied, range, reverse)) {
        cost.rows++
        yield row
      }
    }
  })
  return { applied, pending, cost }
}

t.test('scans see every write, undo and commit', async t => {
  const key = fc.nat(70).map(keyOf)
  const scan = fc.record({ from: key, to: key, reverse: fc.boolean(), limit: fc.nat(30), takes: fc.boolean() })
  const step = fc.oneof(scan, scan, fc.record({ created: key }), fc.constantFrom('keep', 'undo', 'apply'))
  const property = fc.property(fc.array(step, { maxLength: 60, size: 'max' }), steps => {
    const { applied, pending } = setUp(60)
    const uncommitted: ReturnType<PendingRows['keep']>[] = []
    const existing = (): string[] => Array.from({ length: 71 }, (_, at) => keyOf(at)).filter(key => pending.get(key))
    for (const step of steps) {
      if (step === 'undo') pending.undo()
      else if (step === 'keep') uncommitted.push(pending.keep())
      else if (step === 'apply') {
        uncommitted.push(pending.keep())
        const changes = uncommitted.shift()!
        for (const { key, value } of changes) {
          if (value === null) applied.delete(key)
          else applied.set(key, { key, value })
        }
        pending.onApplied(changes)
      } else if ('created' in step) pending.put(step.created, value)
      else {
        const expected = existing().filter(key => key >= step.from && key < step.to)
        const found = keysOf(firstRows(pending.scan(step, step.reverse), step.limit))
        assert.deepEqual(found, (step.reverse ? expected.toReversed() : expected).slice(0, step.limit))
        if (step.takes) for (const key of found) pending.put(key, null)
      }
    }
    assert.deepEqual(keysOf(pending.scan({ from: '', to: 'z' })), existing())
  })
  t.doesNotThrow(() => fc.assert(property, { numRuns: 300 }))
})

for (const reverse of [false, true]) {
  t.test(`taking rows from the ${reverse ? 'end' : 'front'} reads a few rows for each`, async t => {
    for (const kept of [0, 1]) {
      const { pending, cost } = setUp(500)
      for (let taken = 0; taken < 1_000; taken++) {
        const row = firstRows(pending.scan({ from: '', to: 'z' }, reverse), kept + 1)[kept]
        if (row !== undefined) pending.put(row.key, null)
      }
      t.ok(cost.rows < 5 * 1_000, `${cost.rows} rows in 1,000 scans, with ${kept} left in place`)
    }
  })
}

t.test('scans still skip the uncommitted deletions after another change is applied', async t => {
  const { pending, cost } = setUp(500)
  pending.put('other', value)
  const earlier = pending.keep()
  for (let number = 0; number < 499; number++) pending.put(keyOf(number), null)
  pending.keep()
  const first = (): string[] => keysOf(firstRows(pending.scan({ from: '', to: 'z' }), 1))
  first()
  pending.onApplied(earlier)
  cost.rows = 0
  t.strictSame([first(), cost.rows], [[keyOf(499)], 2])
})
