// Groups with `by` stay within their limits of memory, and pause between short steps.

import t from 'tap'
import { ConcurrencyLimit } from '../../lib/base/concurrency-limit.ts'
import { Heap } from '../../lib/base/structures/heap.ts'
import { createCollection } from '../../lib/collection/collection.ts'
import { memoryPermitCount, RevisionReader, type Steps } from '../../lib/state/kv/queries/revision-reader.ts'
import { collectionTest, errorOf } from '../helpers/sim/sim-collections.ts'

void t.test('two reads hold a permit, and the others follow in order', async t => {
  const permits = new ConcurrencyLimit(memoryPermitCount)
  const releases: (() => void)[] = []
  let begun = ''
  const acquire = (names: string): void =>
    names.split('').forEach(name =>
      permits.run(release => {
        begun += name
        releases.push(release)
      })
    )
  acquire('abcd')
  t.equal(begun, 'ab')
  releases.shift()!()
  t.equal(begun, 'abc')
  for (let left = 3; left > 0; left--) releases.shift()!()
  acquire('efg')
  t.equal(begun, 'abcdef')
})

collectionTest(t, 'a result has all groups or the first ones, and is never cut silently', async (t, { db }) => {
  const rows = createCollection(db, 'r/', 'json', { indexes: { n: ['n'] } })
  await Promise.all(Array.from({ length: 10_001 }, (_, n) => rows.put(String(n), { n })))
  await rows.ready()
  const below = (lt: number) => rows.by.n.groups({ by: ['n'], bounds: { n: { lt } } })
  const [limits, acquire] = [new Set<ConcurrencyLimit>(), ConcurrencyLimit.prototype.run]
  const acquired = t.capture(ConcurrencyLimit.prototype, 'run', function (this: ConcurrencyLimit, start) {
    limits.add(this)
    acquire.call(this, start)
  })
  t.strictSame([(await below(1_000)).length, acquired.calls.length], [1_000, 0], 'a small report waits for nothing')
  const [all, error, best] = await Promise.all([
    below(10_000),
    errorOf(below(10_001)),
    rows.by.n.groups({ by: ['n'], sum: 'n', orderBy: 'sum', limit: 1 })
  ])
  t.strictSame([all.length, all.every(({ value }, at) => value[0] === at)], [10_000, true])
  t.match(error, { code: 'TOO_LARGE', message: /more than 10000 groups/ })
  t.strictSame(best, [{ value: [10_000], count: 1, sum: 10_000 }])
  t.ok(acquired.calls.length >= 3, 'each large report has needed a permit')
  t.ok(
    [...limits].every(({ taken }) => taken === 0),
    'a failure returns its permit too'
  )

  const { run } = RevisionReader.prototype
  const moves = (['push', 'pop'] as const).map(name => t.capture(Heap.prototype, name, Heap.prototype[name]))
  const takeMoves = (): number => moves.reduce((sum, take) => sum + take().length, 0)
  let mostMoves = 0
  function* measured(steps: Steps<unknown>): Steps<unknown> {
    for (;;) {
      takeMoves()
      const step = steps.next()
      mostMoves = Math.max(mostMoves, takeMoves())
      if (step.done) return step.value
      yield step.value
    }
  }
  t.capture(RevisionReader.prototype, 'run', function (this: RevisionReader, steps: Steps<unknown>, done: () => void) {
    run.call(this, measured(steps), done)
  })
  await below(300)
  t.ok(mostMoves > 0 && mostMoves <= 128, `a step sorts at most ${mostMoves} groups`)
})

collectionTest(t, 'large groups meet the limit of bytes first', async (t, { db }) => {
  const rows = createCollection(db, 'r/', 'json', { indexes: { n: ['n'] } })
  await Promise.all(Array.from({ length: 2_100 }, (_, n) => rows.put(String(n).padEnd(8_000), { n })))
  await rows.ready()
  await t.rejects(rows.by.n.groups({ by: ['n'], limit: 1 }), { code: 'TOO_LARGE', message: /16777216 bytes/ })
  t.equal((await rows.by.n.groups({ by: ['n'], bounds: { n: { lt: 2_000 } } })).length, 2_000)
})
