// Watches of one machine: each gets all its changes in order and once, regardless of connections and credit.
import fc from 'fast-check'
import { t } from 'tap'
import { ConcurrencyLimit } from '../../../lib/base/concurrency-limit.ts'
import { IntervalTree, type KeyInterval } from '../../../lib/base/structures/interval-tree.ts'
import { WatcherIndex } from '../../../lib/base/structures/watcher-index.ts'
import { changeKind, packWatch, readChanges } from '../../../lib/protocol/kv/watches.ts'
import { ChangeBuffer } from '../../../lib/state/kv/watch/change-buffer.ts'
import { watchLimits } from '../../../lib/state/kv/watch/types.ts'
import { countReachable } from '../../helpers/collect-garbage.ts'
import { HistoryHarness } from '../../helpers/machine/kv-history-model.ts'
import { type HarnessLink, type ObservedWatch, WatchHarness } from '../../helpers/machine/watch-harness.ts'
import { bytes, increment, put, text as textOf } from './harness.ts'

const runs = Number(process.env['FC_RUNS'] ?? 300)
const keys = ['a', 'ab', 'b', 'ba', 'c', 'z']
const spans = [
  { from: 'a', to: 'a\0' },
  { from: 'b', to: 'b\0' },
  { from: 'a', to: 'b' },
  { from: '', to: null },
  { from: 'ab', to: 'bb' },
  { from: 'z', to: null }
]
const all = { from: '', to: null }

const values = fc.array(
  fc.record({
    key: fc.constantFrom(...keys),
    value: fc.oneof(
      { arbitrary: fc.nat(99).map(String), weight: 4 },
      { arbitrary: fc.constant(null), weight: 2 },
      { arbitrary: fc.constant('x'.repeat(500)), weight: 1 }
    )
  }),
  { minLength: 1, maxLength: 3 }
)
/** The number of frames that fill a link again. */
const room = fc.constantFrom(1, 2, 5, Number.POSITIVE_INFINITY)
const step = fc.oneof(
  { arbitrary: fc.record({ do: fc.constant('commit' as const), values, cold: fc.boolean() }), weight: 10 },
  {
    arbitrary: fc.record({
      do: fc.constant('watch' as const),
      link: fc.nat(2),
      span: fc.constantFrom(...spans),
      after: fc.option(fc.integer({ min: -30, max: 5 })),
      initial: fc.boolean(),
      previous: fc.boolean(),
      whole: fc.boolean(),
      types: fc.constantFrom(['put'] as const, ['delete'] as const, ['put', 'delete'] as const),
      credit: fc.constantFrom(0, 100, 1000, 100_000)
    }),
    weight: 4
  },
  { arbitrary: fc.record({ do: fc.constant('credit' as const), watch: fc.nat(), bytes: fc.nat(3000) }), weight: 4 },
  { arbitrary: fc.record({ do: fc.constant('end' as const), watch: fc.nat() }), weight: 1 },
  { arbitrary: fc.record({ do: fc.constant('full' as const), link: fc.nat(2) }), weight: 2 },
  { arbitrary: fc.record({ do: fc.constant('drain' as const), link: fc.nat(2), room }), weight: 3 },
  { arbitrary: fc.record({ do: fc.constant('gone' as const), link: fc.nat(2) }), weight: 1 },
  { arbitrary: fc.record({ do: fc.constant('compact' as const), behind: fc.nat(10) }), weight: 1 },
  { arbitrary: fc.record({ do: fc.constant('pass' as const), ms: fc.constantFrom(0, 0, 1, 300, 5000) }), weight: 6 }
)

/** Throws unless all cursors are closed, and all slots for them are free. It takes these slots. */
function checkReleased({ hub, openCursors }: WatchHarness, slots: number): void {
  if (openCursors !== 0) throw new Error(`${openCursors} cursors are open`)
  for (const limit of [hub.initialStateLimit, hub.catchUpLimit]) {
    let free = 0
    for (let task = 0; task <= slots; task++) limit.run(() => free++)
    if (free !== slots) throw new Error(`${free} of ${slots} slots are free`)
  }
}

t.test('every watch gets all matching changes in order and once, after any steps', t => {
  fc.assert(
    fc.property(fc.array(step, { maxLength: 120, size: 'max' }), fc.integer({ min: 1, max: 2 }), (steps, slots) => {
      const harness = new WatchHarness({ bufferBytesMax: 3000, initialStatesMax: slots, catchUpsMax: slots })
      const links: HarnessLink[] = [harness.link(), harness.link(), harness.link()]
      const watches: { readonly link: HarnessLink; readonly heard: ObservedWatch }[] = []
      for (const each of steps) {
        if (each.do === 'commit') {
          const changed = new Map(each.values.map(({ key, value }) => [key, value]))
          harness.commit(
            [...changed].map(([key, value]) => ({ key, value })),
            each.cold
          )
        } else if (each.do === 'watch') {
          const link = links[each.link]!
          const after = each.after === null ? null : Math.max(0, harness.oracle.revision + each.after)
          const { initial, previous, whole, types, credit } = each
          const heard = link.watch({ ...each.span, after, initial, previous, whole, types, credit, progressMs: 200 })
          watches.push({ link, heard })
        } else if (each.do === 'credit' && watches.length > 0) {
          const { link, heard } = watches[each.watch % watches.length]!
          link.give(heard, each.bytes)
        } else if (each.do === 'end' && watches.length > 0) {
          const [{ link, heard }] = watches.splice(each.watch % watches.length, 1) as [(typeof watches)[number]]
          link.end(heard)
        } else if (each.do === 'full') {
          links[each.link]!.room = 0
        } else if (each.do === 'drain') {
          links[each.link]!.opens(each.room)
        } else if (each.do === 'gone') {
          const link = links[each.link]!
          link.feed.close()
          for (const watch of watches.filter(one => one.link === link)) watches.splice(watches.indexOf(watch), 1)
          links[each.link] = harness.link()
        } else if (each.do === 'compact') {
          harness.table.compacted = Math.max(harness.table.compacted, harness.table.revision - each.behind)
        } else if (each.do === 'pass') harness.run(each.ms)
      }
      for (const link of links) link.opens()
      for (const { link, heard } of watches) link.give(heard, 10_000_000)
      harness.run(10_000)
      for (const { heard } of watches) {
        if (heard.ended !== null) {
          if (heard.ended.code !== 'COMPACTED' || heard.asked.whole !== true) throw heard.ended
        } else if (heard.checker.revision < harness.oracle.revision) {
          throw new Error(`a watch has come to ${heard.checker.revision} of ${harness.oracle.revision}`)
        }
      }
      const open = watches.filter(({ heard }) => heard.ended === null).length
      if (harness.hub.count !== open) throw new Error(`${harness.hub.count} watches are open, not ${open}`)
      if (open === 0 && harness.table.listener !== null)
        throw new Error('the table tells of changes that nobody watches')
      checkReleased(harness, slots)
    }),
    { numRuns: runs }
  )
  t.end()
})

t.test('the slots for scans are free again, however watches end that hold one or wait for one', t => {
  const endings: Readonly<Record<string, (link: HarnessLink, watch: ObservedWatch, harness: WatchHarness) => unknown>> =
    {
      cancelled: (link, watch) => link.end(watch),
      disconnected: link => link.feed.close(),
      'a full connection': link => (link.room = 0),
      'no credit': () => {},
      compacted: (_link, _watch, harness) => (harness.table.compacted = harness.put('a', 'later'))
    }
  for (const [ending, end] of Object.entries(endings)) {
    for (const start of [{ initial: true }, { after: 1 }]) {
      const harness = new WatchHarness({ initialStatesMax: 2, catchUpsMax: 2 })
      for (const key of [...keys, ...keys]) harness.put(key, 'x'.repeat(100))
      const links = Array.from({ length: 6 }, () => harness.link())
      const watches = links.map(link => link.watch({ ...all, ...start, credit: 100 }))
      harness.time.until(() => harness.openCursors === 2)
      // Those that wait end first.
      for (const link of links.toReversed()) end(link, watches.pop()!, harness)
      harness.run(2 * watchLimits.stallMs)
      t.doesNotThrow(() => checkReleased(harness, 2), ending)
    }
  }
  t.end()
})

t.test('without watches no changes are buffered', t => {
  const harness = new WatchHarness()
  t.equal(harness.table.listener, null)
  const link = harness.link()
  const watch = link.watch(all)
  t.equal(harness.table.listener, harness.hub)
  harness.put('a', '1')
  harness.run()
  t.ok(harness.hub.buffer.bytes > 0)
  link.end(watch)
  t.equal(harness.table.listener, null)
  t.equal(harness.hub.buffer.bytes, 0)
  t.end()
})

t.test('a single change is sent at once, and changes that follow soon are sent together', t => {
  const harness = new WatchHarness({ paceMs: 2 })
  const watch = harness.link().watch(all)
  const told: number[] = []
  for (let at = 0; at < 10; at++) {
    harness.put('a', String(at))
    harness.run(0.5)
    told.push(watch.revisions.length)
  }
  t.strictSame(told, [1, 1, 1, 4, 4, 4, 4, 8, 8, 8])
  harness.run(2)
  t.equal(watch.revisions.length, 10)
  t.end()
})

t.test('a watch that begins with the current entries reports every later change, also before `after`', t => {
  const harness = new WatchHarness()
  const watch = harness.link().watch({ ...all, initial: true, after: 5 })
  harness.run()
  harness.put('a', '1')
  harness.run()
  t.strictSame(watch.revisions, [2])
  t.end()
})

t.test('changes for many connections are collected for longer', t => {
  const collectedMs = (connections: number, everyMs: number): number => {
    const harness = new WatchHarness(watchLimits)
    const [watch] = Array.from({ length: connections }, () => harness.link().watch(all)) as [ObservedWatch]
    let dispatches = 0
    let received = 0
    for (let at = 0; at < 2000; at++) {
      if (at % (10 * everyMs) === 0) harness.put('a', String(at))
      harness.run(0.1)
      if (watch.revisions.length > received) dispatches++
      received = watch.revisions.length
    }
    return Math.round(200 / dispatches)
  }
  t.equal(collectedMs(1, 0.5), 2)
  t.equal(collectedMs(100, 0.5), 5)
  t.equal(collectedMs(300, 0.5), 10)
  t.equal(collectedMs(100, 7), 7, 'each at once')
  t.end()
})

t.test('many watches of a key on one link share one frame for each revision', t => {
  const harness = new WatchHarness()
  const link = harness.link()
  const watches = Array.from({ length: 60 }, () => link.watch({ from: 'k', to: 'k\0' }))
  for (let at = 0; at < 5; at++) harness.put('k', String(at))
  harness.run()
  t.equal(link.frames, 5)
  for (const watch of watches) t.strictSame(watch.revisions, [2, 3, 4, 5, 6])
  t.equal(harness.hub.watchersOf('k'), 60)
  t.equal(harness.hub.watchersOf('other'), 0)
  t.end()
})

t.test('a change is encoded once for all links, also for one that receives it later', t => {
  const harness = new WatchHarness()
  const links = [harness.link(), harness.link(), harness.link()]
  for (const link of links) link.watch({ from: 'k', to: 'k\0' })
  links[2]!.room = 0
  harness.put('k', 'v')
  harness.run()
  const [first, second, late] = links as [HarnessLink, HarnessLink, HarnessLink]
  t.equal(late.lastPacked, null)
  late.opens()
  harness.run()
  t.not(first.lastPacked, null)
  t.equal(second.lastPacked, first.lastPacked)
  t.equal(late.lastPacked, first.lastPacked)
  t.end()
})

t.test('a watch without credit or with a full connection needs no memory, and delays no others', t => {
  const harness = new WatchHarness({ bufferBytesMax: 10_000 })
  const full = harness.link()
  const other = harness.link()
  const slow = other.watch({ ...all, credit: 1 })
  const behind = full.watch(all)
  const quick = other.watch({ ...all, credit: 10_000_000 })
  full.room = 0
  for (let at = 0; at < 1000; at++) {
    harness.put('k', `${at}`.padStart(100))
    harness.run()
  }
  t.equal(quick.revisions.length, 1000)
  t.equal(slow.revisions.length, 1, 'what begins within the credit is sent')
  t.equal(behind.revisions.length, 0)
  t.ok(harness.hub.buffer.bytes <= 10_000)
  full.opens()
  other.give(slow, 10_000_000)
  full.give(behind, 10_000_000)
  harness.run(100)
  t.strictSame(slow.revisions, quick.revisions)
  t.strictSame(behind.revisions, quick.revisions)
  t.ok(harness.walks > 0, 'from the past')
  t.end()
})

t.test('a watch whose own frames fill its link pauses each time, and then continues without a gap', t => {
  const sources = {
    'the buffer': [{}, { after: 1 }, 12],
    'the history': [{ bufferBytesMax: 0 }, { after: 1 }, 12],
    'the current entries': [{}, { initial: true }, 6]
  } as const
  for (const [source, [limits, start, frames]] of Object.entries(sources)) {
    for (const room of [1, 2, 3]) {
      const harness = new WatchHarness(limits)
      // Changes are buffered only while a watch is open.
      harness.link().watch(all)
      for (let at = 0; at < 12; at++) harness.put(`k${at}`, 'v')
      harness.run()
      const link = harness.link()
      link.room = 0
      const watch = link.watch({ ...all, ...start })
      const expected = Array.from({ length: frames / room }, (_, at) => (at + 1) * room)
      const received = expected.map(() => {
        link.opens(room)
        harness.run(10)
        return watch.revisions.length
      })
      t.strictSame([received, watch.checker.revision], [expected, 13], `from ${source}, ${room} frames at a time`)
    }
  }
  t.end()
})

t.test('a connection that closes while it catches up from the history makes room for the next one', t => {
  const harness = new WatchHarness({ catchUpsMax: 1 })
  for (let at = 0; at < 10; at++) harness.put('k', `${at}`)
  const closing = harness.link()
  closing.watch({ ...all, after: 1 })
  t.ok(harness.time.until(() => harness.walks === 1))
  closing.feed.close()
  const next = harness.link().watch({ ...all, after: 1 })
  harness.run(1000)
  t.equal(next.revisions.length, 10)
  t.end()
})

t.test('watches whose consumers do not read delay no other watch that begins with the current entries', t => {
  const harness = new WatchHarness({ initialStatesMax: 2 })
  for (let at = 0; at < 10; at++) harness.put(`k${at}`, 'v')
  const slow = harness.link()
  const start = (): ObservedWatch[] =>
    Array.from({ length: 100 }, () => slow.watch({ ...all, initial: true, credit: 1 }))
  const stalled = start()
  const mirror = harness.link().watch({ ...all, initial: true })
  harness.run()
  t.match(mirror.batches.at(-1), { synced: true })
  const late = harness.link().watch({ ...all, initial: true })
  harness.run()
  t.match(late.batches.at(-1), { synced: true }, 'also one that begins when all slots are held')
  for (const watch of stalled) slow.give(watch, 100_000)
  harness.run()
  for (const watch of stalled) {
    t.match(watch.batches.at(-1), { synced: true })
    t.equal(watch.revisions.length, 5, 'each page once')
  }
  t.end()
})

t.test('thousands of tasks that wait for a slot can end at once, and the next one begins', t => {
  const limit = new ConcurrencyLimit(1)
  const order: number[] = []
  let free = (): void => {}
  limit.run(over => {
    free = over
  })
  for (let at = 0; at < 50_000; at++) {
    limit.run(over => {
      order.push(at)
      over()
    })
  }
  limit.run(() => void order.push(-1))
  limit.run(() => void order.push(-2))
  t.strictSame(order, [])
  free()
  t.strictSame(order.slice(-3), [49_998, 49_999, -1])
  t.equal(order.length, 50_001)
  t.end()
})

t.test('etcd #15220: progress is reported only after all earlier changes', t => {
  const harness = new WatchHarness({ sweepMs: 1 })
  const link = harness.link()
  const watch = link.watch({ ...all, progressMs: 100, credit: 1 })
  for (let at = 0; at < 100; at++) {
    harness.put('k', String(at))
    harness.run(50)
  }
  const before = watch.batches.length
  harness.run(5_000)
  t.equal(watch.batches.length, before, 'no progress for a watch that is behind')
  link.give(watch, 100_000)
  harness.run(5_000)
  t.ok(watch.batches.at(-1)!.progress)
  t.equal(watch.checker.revision, 101)
  t.end()
})

t.test('a connection is asked for room only when progress is due, and gets the report once it has room', t => {
  const harness = new WatchHarness({ sweepMs: 10 })
  const seen = { questions: 0, reports: 0 }
  let hasRoom = true
  const feed = harness.hub.feed({
    get open() {
      seen.questions++
      return hasRoom
    },
    events: () => t.fail('nothing changes'),
    entries: () => t.fail('no state is requested'),
    progress: () => void seen.reports++,
    ended: (_, error) => t.fail(error.message)
  })
  const rest = { initial: false, previous: false, puts: true, deletes: true, progressMs: 1_000, scan: null }
  feed.begin(1, packWatch({ from: bytes(''), to: null, after: null, failIfCompacted: true, ...rest }), 1_000)
  Object.assign(seen, { questions: 0, reports: 0 })
  harness.run(1_500)
  t.strictSame(seen, { questions: 1, reports: 1 })
  hasRoom = false
  harness.run(1_000)
  t.equal(seen.reports, 1)
  hasRoom = true
  harness.run(20)
  t.equal(seen.reports, 2)
  t.end()
})

t.test('etcd #15271: a watch that resumes at a node that lags waits for its revision', t => {
  const harness = new WatchHarness()
  for (let at = 0; at < 10; at++) harness.put('k', String(at))
  const link = harness.link()
  // Another node had told it all up to 15; this one is at 11.
  const watch = link.watch({ ...all, after: 15, progressMs: 100 })
  harness.run(20_000)
  t.strictSame(watch.batches, [], 'neither changes nor progress')
  for (let at = 0; at < 10; at++) harness.put('k', String(at))
  harness.run(1_000)
  t.strictSame(watch.revisions, [16, 17, 18, 19, 20, 21])
  t.end()
})

t.test('a watch that resumes at a node that is applying a record gets each change once, as it was made', t => {
  const commands = Array.from({ length: 400 }, (_, at) => {
    if (at < 100 || at % 4 === 0) return put('a', String(at))
    if (at % 4 === 1) return increment('n')
    if (at % 4 === 2) return put('a', 'never', { ifRevision: 1 })
    return { op: 'append' as const, key: bytes('b'), value: bytes('.') }
  })
  for (const resumedAt of [10, 150, 250]) {
    const story = new HistoryHarness()
    story.msPerLook = 4
    let applied = false
    story.beginApply(commands, () => (applied = true))
    story.harness.time.until(() => story.machine.revision > resumedAt)
    t.notOk(applied)
    const received: unknown[] = []
    const feed = story.machine.feed({
      open: true,
      events: (revision, packed) => {
        for (const { kind, entry } of readChanges(packed)) {
          received.push([revision, textOf(entry.key), kind === changeKind.put && textOf(entry.value!)])
        }
      },
      entries: () => t.fail('the history is complete'),
      progress: () => {},
      ended: (_, error) => t.fail(error.message)
    })
    const rest = { initial: false, previous: false, puts: true, deletes: true, progressMs: 0, scan: null }
    feed.begin(1, packWatch({ from: bytes(''), to: null, after: 1, failIfCompacted: true, ...rest }), 1_000_000)
    story.settle()
    const expected = story.expectedChanges.map(({ revision, key, now }) => [revision, key, now!.value])
    t.same(received, expected, `resumed at revision ${resumedAt}`)
  }
  t.end()
})

t.test('etcd #17247: the changes of a revision are sent together', t => {
  const harness = new WatchHarness()
  const link = harness.link()
  const whole = link.watch(all)
  const part = link.watch({ from: 'b', to: 'c' })
  harness.commit([
    { key: 'a', value: '1' },
    { key: 'b', value: '2' },
    { key: 'ba', value: '3' }
  ])
  harness.run(1_000)
  t.equal(link.frames, 1)
  t.strictSame(
    whole.batches.filter(({ changes }) => changes.length > 0).map(({ changes }) => changes.length),
    [3]
  )
  t.strictSame(
    part.batches.filter(({ changes }) => changes.length > 0).map(({ changes }) => changes.length),
    [2]
  )
  t.end()
})

t.test('etcd #17529: a watch that gets credit late misses no change', t => {
  const harness = new WatchHarness({ bufferBytesMax: 2_000 })
  const link = harness.link()
  const watch = link.watch({ ...all, credit: 100 })
  for (let at = 0; at < 500; at++) {
    harness.put(`k${at % 7}`, String(at))
    if (at % 50 === 0) link.give(watch, 150)
    harness.run(1)
  }
  while (watch.revisions.length < 500) {
    link.give(watch, 200)
    harness.run(1)
  }
  t.strictSame(
    watch.revisions,
    Array.from({ length: 500 }, (_, at) => at + 2)
  )
  t.end()
})

t.test('etcd #20221: a watch from a future revision gets neither older changes nor progress before it', t => {
  const harness = new WatchHarness()
  harness.put('k', '0')
  const link = harness.link()
  const watch = link.watch({ ...all, after: 6, progressMs: 100 })
  for (let at = 0; at < 3; at++) {
    harness.put('k', String(at))
    harness.run(20_000)
    t.strictSame(watch.batches, [])
  }
  for (const value of ['six', 'seven', 'eight']) harness.put('k', value)
  harness.run(10)
  t.strictSame(watch.revisions, [7, 8])
  t.end()
})

t.test('etcd #18089, #19179: a deletion right after the compaction revision is reported', t => {
  const harness = new WatchHarness()
  harness.put('k', '1')
  const deleted = harness.delete('k')
  harness.put('other', '2')
  harness.table.compacted = deleted - 1
  const link = harness.link()
  const watch = link.watch({ ...all, after: deleted - 1 })
  harness.run(10)
  t.strictSame(watch.revisions, [deleted, deleted + 1], 'changes after the compaction revision are available')
  harness.table.compacted = deleted
  const late = link.watch({ ...all, after: deleted - 1 })
  const ends = link.watch({ ...all, after: deleted - 1, whole: true })
  harness.run(10)
  t.match(late.batches, [{ reset: true }, { changes: [{ entry: { key: 'other' } }] }, { synced: true }])
  t.equal(ends.ended?.code, 'COMPACTED')
  t.end()
})

t.test('deletions by an expired lease have the cause `expired`', t => {
  const harness = new WatchHarness()
  const watch = harness.link().watch(all)
  harness.put('k', '1')
  harness.table.cause = 'expiry'
  harness.delete('k')
  harness.run()
  t.match(watch.batches.at(-1), { changes: [{ type: 'delete', cause: 'expired' }] })
  t.end()
})

t.test('watches end with their machine', t => {
  const harness = new WatchHarness()
  const link = harness.link()
  const watch = link.watch(all)
  harness.hub.close(Object.assign(new Error('over'), { code: 'UNAVAILABLE' }) as never)
  t.equal(watch.ended?.message, 'over')
  t.throws(() => link.watch({ ...all, after: 1 }), { code: 'UNAVAILABLE', message: 'over' })
  t.throws(() => harness.link().watch(all), { code: 'UNAVAILABLE', message: 'over' })
  t.equal(harness.table.listener, null)
  t.end()
})

const text = fc.string({ unit: fc.constantFrom('a', 'b', '\0', '\xff'), maxLength: 3 })
const anySpan = fc.oneof(
  fc.constantFrom(...spans),
  fc.record({ from: text, to: fc.constant(null) }),
  fc.record({ from: text, to: text })
)
/** A watch begins, or the one at this place of those that are left ends. */
const interestStep = fc.oneof({ arbitrary: anySpan, weight: 3 }, { arbitrary: fc.record({ end: fc.nat() }), weight: 2 })

t.test('the index finds the same watches for a key as a linear search', t => {
  const key = fc.string({ unit: fc.constantFrom('a', 'b', '\0', '\xff'), minLength: 1, maxLength: 4 })
  fc.assert(
    fc.property(
      fc.array(interestStep, { size: 'large', maxLength: 200 }),
      fc.array(key, { minLength: 1 }),
      (steps, asked) => {
        const interest = new WatcherIndex<KeyInterval>()
        const left: KeyInterval[] = []
        for (const step of steps) {
          if ('from' in step) {
            const watch = { ...step }
            interest.add(watch)
            left.push(watch)
          } else if (left.length > 0) {
            interest.delete(left.splice(step.end % left.length, 1)[0]!)
          }
          for (const at of asked) {
            const found: KeyInterval[] = []
            interest.find(at, one => found.push(one))
            const expected = left.filter(({ from, to }) => at >= from && (to === null || at < to))
            if (found.length !== expected.length || new Set(found).size !== found.length) throw new Error('not as many')
            if (expected.some(one => !found.includes(one))) throw new Error('not those')
          }
        }
      }
    ),
    { numRuns: runs }
  )
  t.end()
})

t.test('a search among 10,000 ranges compares few of them', t => {
  const tree = new IntervalTree<string>()
  // In order, the worst case for an unbalanced tree.
  for (let at = 0; at < 10_000; at++) tree.add({ from: nameOf(at), to: nameOf(at + 2) }, nameOf(at))
  let looks = 0
  const key = { [Symbol.toPrimitive]: () => (looks++, nameOf(5000)) } as unknown as string
  const found: string[] = []
  tree.find(key, from => found.push(from))
  t.same(found, [nameOf(4999), nameOf(5000)])
  t.ok(looks < 300, `${looks} looks`)
  t.end()
})

function nameOf(number: number): string {
  return String(number).padStart(6, '0')
}

t.test('the buffer holds the latest revisions within its size', t => {
  fc.assert(
    fc.property(fc.array(fc.nat(400), { maxLength: 200, size: 'max' }), fc.nat(5000), (sizes, most) => {
      const buffer = new ChangeBuffer(7)
      for (const [at, size] of sizes.entries()) {
        const value = new Uint8Array(size)
        const rest = { deleted: false, createRevision: 1, version: 1, leaseId: 0, previous: null }
        buffer.add(8 + at, 'command', { key: 'k', value, ...rest })
        buffer.trim(most, 8 + at)
        if (buffer.bytes > most) throw new Error('more than it may')
        if (buffer.last !== 8 + at) throw new Error('the last is not the last')
        for (let one = buffer.floor + 1; one <= buffer.last; one++)
          if (buffer.at(one).revision !== one) throw new Error('a gap')
      }
    }),
    { numRuns: runs }
  )
  t.end()
})

t.test('revisions that the buffer has dropped can be garbage collected', async t => {
  const buffer = new ChangeBuffer(0)
  const values: WeakRef<object>[] = []
  for (let revision = 1; revision <= 50; revision++) {
    const value = new Uint8Array(1_000)
    values.push(new WeakRef(value))
    buffer.add(revision, 'command', {
      key: 'k',
      value,
      deleted: false,
      createRevision: 1,
      version: 1,
      leaseId: 0,
      previous: null
    })
  }
  buffer.trim(0, 45)
  t.equal(await countReachable(values), 5)
  t.equal(buffer.last, 50)
})
