// Which merges run, and when, in a state of gigabytes while writes never pause.
import { t } from 'tap'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { MergePlanner } from '../../../lib/storage/lsm/merge-plan.ts'
import type { SortedTable } from '../../../lib/storage/lsm/table.ts'
import type { Run, TreePartition, TreeVersion } from '../../../lib/storage/lsm/version.ts'
import { createHarness } from './harness.ts'
import { LargeState, type Spread } from './large-state.ts'

const mebibyte = 1_048_576
const stateBytes = 2_048 * mebibyte
const writeBytes = 16 * mebibyte

const spreads: Readonly<Record<string, Spread>> = {
  'all keys': () => 1,
  'mostly a tenth of the keys': position => (position < 0.1 ? 9 : 1 / 9)
}

for (const [name, spread] of Object.entries(spreads)) {
  t.test(`overwrites of ${name}: waits, runs and space stay bounded`, async t => {
    const state = new LargeState(stateBytes)
    t.teardown(() => state.end())
    // Three times the size of the runs at which they are brought into the base tables.
    for (let write = 0; write < 150; write++) await state.write(writeBytes, spread)
    const { waited, merged, runs, bytes } = state.costs
    t.ok(waited > 0 && waited < 20 * writeBytes, `a write has waited for merges of ${waited} bytes`)
    t.ok(merged < 11 * writeBytes, `a merge has needed ${merged} bytes`)
    t.ok(runs < 20, `${runs} runs`)
    t.ok(bytes < 1.6 * stateBytes, `${bytes} bytes on disk`)
  })
}

t.test('a merge that lacks space is tried again after some time, not after each write', async t => {
  const state = new LargeState(64 * mebibyte)
  t.teardown(() => state.end())
  state.isFull = true
  for (let write = 0; write < 20; write++) await state.write(writeBytes)
  t.equal(state.refused, 1)
  for (const run of state.timers.splice(0)) run()
  t.equal(state.refused, 2)
})

t.test('the end of a range looks for merges only if there may be some', async t => {
  const harness = createHarness()
  t.teardown(() => harness.end())
  await harness.write([['a', '1']])
  await new Promise(resolve => setTimeout(resolve, 100))
  const searches = t.capture(MergePlanner.prototype, 'next', MergePlanner.prototype.next)
  for (let range = 0; range < 10; range++) harness.tree.rows({ from: null, to: null }, false).close()
  t.equal(searches().length, 0)
  await harness.write([['b', '2']])
  t.ok(searches().length > 0)
})

/** Runs of the same size, and partitions with a base table of 8 MiB each. */
function versionOf(
  runs: number,
  runBytes: number,
  partitions: readonly Partial<TreePartition>[],
  bytes: number
): TreeVersion {
  const plain = {
    baseBytes: 8 * mebibyte,
    baseRows: 1_000,
    runs: 0,
    newerBytes: 0,
    newerDeletions: 0,
    corruption: null
  }
  const run = (_: unknown, number: number): Run => ({ table: { number } as SortedTable, bytes: runBytes })
  const all = { runs: Array.from({ length: runs }, run), partitions: partitions.map(each => ({ ...plain, ...each })) }
  return { ...all, bytes } as unknown as TreeVersion
}

t.test('what a corrupt part of the state needs does not keep all newer rows on disk', async t => {
  const corruption = { table: 99, error: new StrettoError('CORRUPT', 'corrupt') }
  const part = { runs: 6, newerBytes: mebibyte }
  const planFor = (first: Partial<TreePartition>) =>
    new MergePlanner().next(versionOf(6, 20 * mebibyte, [first, {}, {}], 144 * mebibyte))
  t.same(planFor({ ...part, corruption }), { kind: 'runs', count: 6 })
  t.equal(planFor(part)?.kind, 'partitions')
})

t.test('runs are merged up to a part of the size of the state', async t => {
  const part = { runs: 13, newerBytes: 650 * mebibyte }
  const planFor = (bytes: number) => new MergePlanner().next(versionOf(13, 50 * mebibyte, [part], bytes))
  t.equal(planFor(2_048 * mebibyte)?.kind, 'partitions')
  t.same(planFor(40_960 * mebibyte), { kind: 'runs', count: 13 })
})

t.test('a tree of large rows merges later than one of small rows', async t => {
  const kindFor = (rowBytes: number, runs: number, runBytes: number) => {
    const part = { runs, newerBytes: (runs * runBytes) / 32, baseRows: (8 * mebibyte) / rowBytes }
    const version = versionOf(
      runs,
      runBytes,
      Array.from({ length: 32 }, () => part),
      256 * mebibyte + runs * runBytes
    )
    return new MergePlanner().next(version)?.kind ?? null
  }
  t.same(
    [4, 9].map(runs => kindFor(256, runs, 8 * mebibyte)),
    ['runs', 'partitions']
  )
  t.same(
    [4, 9, 12].map(runs => kindFor(65_536, runs, 8 * mebibyte)),
    [null, null, 'runs']
  )
  t.equal(kindFor(65_536, 9, 16 * mebibyte), 'partitions', 'the space of the runs is still bounded')
})
