// Watches with previous entries: the size of these entries is limited.
import fc from 'fast-check'
import { t } from 'tap'
import { HistoryHarness } from '../../helpers/machine/kv-history-model.ts'
import { WatchHarness } from '../../helpers/machine/watch-harness.ts'

const runs = Number(process.env['FC_RUNS'] ?? 100)
const big = 'x'.repeat(400)

t.test('a watch with previous entries ends when they exceed the limit, and other watches continue', t => {
  for (const cold of [false, true]) {
    const harness = new WatchHarness({ previousBytesMax: 1000 })
    const link = harness.link()
    const all = link.watch({ from: 'a', to: 'd', previous: true })
    const one = link.watch({ from: 'a', to: 'a\0', previous: true })
    const plain = link.watch({ from: 'a', to: 'd' })
    const elsewhere = harness.link().watch({ from: 'z', to: null, previous: true })
    const write = (value: string): void =>
      harness.commit(
        ['a', 'b', 'c', 'z'].map(key => ({ key, value })),
        cold
      )
    write(big)
    harness.run()
    harness.delete('b')
    harness.run()
    t.equal(all.ended, null, `800 bytes are told, cold ${cold}`)
    write('y')
    harness.run(100)
    // Four times 400 bytes but for the one that was deleted.
    t.match(all.ended, null)
    write(big.repeat(2))
    write('y')
    harness.run(100)
    t.match(all.ended, {
      code: 'TOO_LARGE',
      message: /^the previous entries of revision 6 exceed 1000 bytes.* again from revision 7.* in pages/
    })
    t.same(plain.revisions, [2, 3, 4, 5, 6], 'without them all is told')
    t.same(elsewhere.revisions, [2, 4, 5, 6], 'what is another link is to be told is little enough')
    t.equal(elsewhere.ended, null)
    t.ok(one.ended === null || one.ended.code === 'TOO_LARGE')
    harness.put('a', 'on')
    harness.run(100)
    t.equal(plain.revisions.at(-1), 7)
  }
  t.end()
})

t.test('a watch with previous entries reads the history once for each change that needs it', t => {
  const harness = new WatchHarness({ paceMs: 2 })
  const watch = harness.link().watch({ from: 'a', to: null, previous: true })
  harness.put('a', '1')
  harness.run(10)
  harness.commit([{ key: 'a', value: '2' }], true)
  harness.time.until(() => harness.hub.dispatched === 3)
  // Stored while the watch catches up, and dispatched later.
  harness.commit([{ key: 'a', value: '3' }], true)
  harness.commit([{ key: 'a', value: '4' }], true)
  harness.time.until(() => harness.walks > 10, 50)
  t.ok(harness.walks < 4, `${harness.walks} times`)
  t.same(watch.revisions, [2, 3, 4, 5])
  t.end()
})

t.test('historical changes are read in parts with limited previous entries', t => {
  const size = fc.nat(60)
  const revision = fc.uniqueArray(fc.record({ key: fc.constantFrom('a', 'b', 'c', 'd'), size }), {
    selector: ({ key }) => key,
    minLength: 1
  })
  fc.assert(
    fc.property(
      fc.array(revision, { minLength: 1, maxLength: 30, size: 'max' }),
      fc.nat(150),
      fc.integer({ min: 1, max: 300 }),
      (each, most, bytesMax) => {
        const story = new HistoryHarness()
        for (const changes of each) {
          const onTrue = changes.map(({ key, size }) => {
            return {
              op: 'put',
              key: Buffer.from(key),
              value: Buffer.alloc(size, 'v'),
              ifRevision: null,
              previous: false
            } as const
          })
          story.apply([{ op: 'txn', compares: [], onTrue, onFalse: [] }])
        }
        const asked = { after: 1, upTo: story.model.revision, previous: true }
        const told = story.changes({ ...asked, previousBytesMax: most }, bytesMax)
        const whole = story.changes(asked)
        if (typeof told === 'string' || typeof whole === 'string') throw new Error('refused')
        const sizes = new Map<number, number>()
        for (const { revision, before } of whole) {
          sizes.set(revision, (sizes.get(revision) ?? 0) + (before?.value?.length ?? 0))
        }
        const expected = whole.map(change =>
          sizes.get(change.revision)! > most ? { ...change, before: undefined } : change
        )
        if (JSON.stringify(told) !== JSON.stringify(expected)) throw new Error('not what was to be told')
      }
    ),
    { numRuns: runs }
  )
  t.end()
})
