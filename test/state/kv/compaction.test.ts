// Compaction of history after log compaction: which rows are deleted, and that crashes, flushes and corruption do no
// harm.
import assert from 'node:assert/strict'
import fc from 'fast-check'
import { t } from 'tap'
import { toHex } from '../../../lib/base/bytes.ts'
import { type MsgpackValue, pack, unpack } from '../../../lib/protocol/msgpack.ts'
import type { LogId } from '../../../lib/raft/types.ts'
import { KvMachine } from '../../../lib/state/kv/kv-machine.ts'
import { RowBatch } from '../../../lib/storage/lsm/batch.ts'
import type { RowPair } from '../../../lib/storage/rows/row-format.ts'
import {
  allRows,
  effectsKey,
  flushRowKey,
  historyKey,
  indexOfFlushRow,
  readStateHeader,
  revisionOfFlushRow,
  revisionOfHistory,
  rowKind
} from '../../../lib/storage/rows/row-format.ts'
import type { RowStore } from '../../../lib/storage/rows/row-store.ts'
import { SimDiskHarness } from '../../helpers/log/sim-disk-harness.ts'
import { type VersionOneCommand } from '../../helpers/machine/kv-writes.ts'
import { packReadRequest } from '../../helpers/machine/pack-read-request.ts'
import { rowsOf } from '../../helpers/machine/state-rows.ts'
import { bytes, del, increment, plain, put, Records } from './harness.ts'
import { commandArbitrary } from './model.ts'

const runs = Number(process.env['FC_RUNS'] ?? 60)

/** A machine on a simulated disk, in one life after the other. */
class Story {
  readonly harness: SimDiskHarness
  readonly log = new Records()
  machine: KvMachine
  store: RowStore
  onWrite: (() => void) | null = null

  constructor(seed = 1) {
    this.harness = new SimDiskHarness(seed, {}, { issued: () => this.onWrite?.() })
    this.store = this.#mount()
    this.machine = this.#open()
  }

  #mount(): RowStore {
    return this.harness.disk.mount(this.harness.time.env('n1')).state('state-1')
  }

  #open(): KvMachine {
    const options = { tableBytesMax: 1_000_000, cleanCacheBytesMax: 1500 }
    const machine = new KvMachine(this.store, this.harness.time.env('n1'), options)
    this.harness.call(done => machine.open(done))
    return machine
  }

  /** The power fails, and it starts again. */
  crash(): void {
    this.harness.crash(true)
    this.store = this.#mount()
    this.machine = this.#open()
  }

  apply(...commands: VersionOneCommand[]): void {
    const batch = this.log.commands(commands)
    this.harness.call(done => this.machine.apply([batch], done))
  }

  flush(): LogId {
    const { last } = this.log
    this.harness.call<void>(done => this.machine.flush(last, bytes('sidecar'), done))
    return last
  }

  /** Lets all that is under way come to its end. */
  settle(): void {
    this.harness.time.run(60_000)
  }

  rows(): RowPair[] {
    // What was written without a sync can be read from the next synced write on.
    this.harness.call<void>(done => this.store.write(new RowBatch(), true, done))
    return [...rowsOf(this.store, allRows)]
  }

  rowsOf(which: number): RowPair[] {
    return this.rows().filter(([key]) => key[2] === which)
  }

  counts(): number[] {
    const rows = this.rows()
    return [rowKind.entry, rowKind.history, rowKind.effects, rowKind.flush].map(
      each => rows.filter(([key]) => key[2] === each).length
    )
  }

  get headCompacted(): number {
    return readStateHeader(this.rowsOf(rowKind.header)[0]![1]).compacted
  }

  /** At which the last version named in each row was replaced, in the order of keys. */
  get historyRevisions(): number[] {
    return this.rowsOf(rowKind.history).map(([key]) => revisionOfHistory(key))
  }

  /** Revisions of the generations. */
  get generations(): number[] {
    return this.rowsOf(rowKind.flush).map(([key]) => revisionOfFlushRow(key))
  }
}

/** Three flushes: of records 1 and 2, of 3 and 4, of 5. Revisions 5, 8 and 10. */
function threeFlushes(story: Story): void {
  story.apply(put('a', '1'), put('b', '1'))
  story.apply(put('a', '2'), increment('n'))
  story.flush()
  story.apply(put('a', '3'), del('b'))
  story.apply(increment('n'), put('a', 'x', { ifRevision: 1 }))
  story.flush()
  story.apply(put('a', '4'), increment('n'))
  story.flush()
}

void t.test('compaction gives the space of old values back, also if nothing is written afterwards', async t => {
  const story = new Story()
  const keys = Array.from({ length: 100 }, (_, at) => `k${at}`)
  const compactLog = (): void => {
    const base = story.flush().index
    story.harness.call<void>(done => story.machine.prepareCompaction(base, done))
    story.machine.compacted(base)
  }
  for (const key of keys) story.apply(put(key, 'v'.repeat(20_000)))
  compactLog()
  story.apply(...keys.map(key => del(key)))
  story.flush()
  story.settle()
  t.ok(story.store.bytes > 2_000_000, 'the history holds the values')
  story.apply(put('a', 'b'))
  compactLog()
  story.flush()
  story.settle()
  t.ok(story.store.bytes < 200_000, `${story.store.bytes} bytes are left`)
})

t.test('history rows at or below the log base are deleted after a flush has recorded the compaction', async t => {
  const story = new Story()
  threeFlushes(story)
  t.same(story.counts(), [2, 6, 3, 3])
  const before = hexOf(story.rows())
  story.machine.compacted(4)
  story.settle()
  t.same(hexOf(story.rows()), before, 'nothing is deleted before that flush')
  t.equal(story.machine.compactedRevision, 8, 'older revisions can no longer be read')
  t.equal(story.headCompacted, 0)
  story.apply(put('c', '1'))
  story.flush()
  t.equal(story.headCompacted, 8)
  t.equal(story.machine.compactedRevision, 8)
  story.settle()
  t.same(story.generations, [8, 10, 11], 'the newest flush record at or below the base stays')
  t.same(
    story.rowsOf(rowKind.effects).map(([key]) => toHex(key)),
    [toHex(effectsKey(5))],
    'effects above the base stay'
  )
  t.same(story.historyRevisions, [9, 10], 'what was replaced later than that stays')
  t.equal(story.counts()[0], 3, 'entries stay, whenever they came')
  const reads: [number, string | null][] = [
    [7, 'COMPACTED'],
    [10, null],
    [11, null]
  ]
  for (const [revision, code] of reads) {
    const outcome = story.harness.outcome(done => story.machine.query(getAt('a', revision), done))
    t.equal(outcome.error === null ? null : (outcome.error as Error & { code: string }).code, code, `at ${revision}`)
  }
  story.crash()
  t.equal(story.machine.compactedRevision, 8, 'and it is known after a start')
})

void t.test('with a log base between two flushes, history starts at the next flush above it', async t => {
  const story = new Story()
  threeFlushes(story)
  story.machine.compacted(3)
  story.settle()
  story.apply(put('c', '1'))
  story.flush()
  story.settle()
  t.equal(story.headCompacted, 8, 'the log still has all changes after this revision, but not all before it')
  t.same(story.generations, [5, 8, 10, 11])
  t.same(story.historyRevisions, [9, 10])
  t.equal(story.counts()[2], 2, 'effects of records 4 and 5')
})

void t.test('a flush without changes has no flush record', async t => {
  const story = new Story()
  threeFlushes(story)
  story.apply(del('nothing'))
  story.flush()
  story.machine.compacted(6)
  story.settle()
  story.apply(put('c', '1'))
  story.flush()
  story.settle()
  t.equal(story.headCompacted, 10)
  t.same(story.generations, [10, 11])
  t.same(story.counts(), [3, 0, 0, 2])
})

void t.test('the highest log base counts, also if it is reported late or repeatedly', async t => {
  const story = new Story()
  threeFlushes(story)
  story.machine.compacted(2)
  story.machine.compacted(4)
  story.machine.compacted(1)
  story.apply(put('c', '1'))
  story.flush()
  story.settle()
  for (const value of ['2', '3']) {
    story.apply(put('c', value))
    story.flush()
    story.settle()
  }
  t.equal(story.headCompacted, 8, 'that of the highest base')
  t.same(story.generations, [8, 10, 11, 12, 13])
  let writes = 0
  story.onWrite = () => writes++
  story.machine.compacted(4)
  story.settle()
  t.equal(writes, 0, 'what is done is done')
  story.crash()
  story.machine.compacted(4)
  story.settle()
  t.same(story.generations, [8, 10, 11, 12, 13], 'in the next life it looks again, for what the cut has brought back')
  t.same(
    story.historyRevisions.filter(revision => revision <= 8),
    []
  )
})

/** `rounds` flushes, each of the same 4000 keys. */
function manyVersions(story: Story, rounds: number): void {
  for (let round = 0; round < rounds; round++) {
    story.apply(...Array.from({ length: 4000 }, (_, at) => put(`k${at}`, String(round))))
    story.flush()
  }
}

void t.test('many rows are deleted in small batches', async t => {
  const story = new Story()
  manyVersions(story, 3)
  t.same(story.counts(), [4000, 8000, 0, 3])
  story.machine.compacted(2)
  story.settle()
  story.apply(put('a', '1'))
  story.flush()
  let writes = 0
  const write = story.store.write.bind(story.store)
  story.store.write = (batch, synced, done) => {
    writes++
    write(batch, synced, done)
  }
  story.harness.time.until(() => writes === 2)
  t.ok(story.counts()[1]! > 6000, 'only a part is deleted')
  story.apply(...Array.from({ length: 50 }, (_, at) => put(`k${at}`, 'more')))
  story.flush()
  story.settle()
  t.same(story.counts(), [4001, 4050, 0, 4])
  t.ok(writes > 4, 'slice by slice')
})

void t.test('compaction pauses during a flush', async t => {
  const story = new Story()
  story.apply(put('a', '1'))
  story.flush()
  manyVersions(story, 3)
  let looks = 0
  const rows = story.store.readableRows.bind(story.store)
  story.store.readableRows = range => {
    looks++
    return rows(range)
  }
  story.machine.compacted(1)
  story.settle()
  story.apply(put('a', '2'))
  story.flush()
  const begun = looks
  story.harness.time.until(() => looks > begun + 3)
  story.apply(put('a', '3'))
  story.harness.disk.settings.syncMsMin = 500
  story.harness.disk.settings.syncMsMax = 500
  let flushed = false
  story.machine.flush(story.log.last, bytes('s'), error => (flushed = error === null))
  story.harness.time.run(10)
  const before = looks
  story.harness.time.run(300)
  t.equal(flushed, false)
  t.equal(looks, before, 'it waits')
  story.settle()
  t.equal(flushed, true)
  t.ok(looks > before, 'and goes on')
  t.equal(story.counts()[1], 8000 + 2)
})

void t.test('compaction ends although each flush follows directly on the one before', async t => {
  const story = new Story()
  manyVersions(story, 10)
  const base = story.log.last.index
  const { revision } = story.machine
  story.harness.disk.settings.syncMsMin = 500
  story.harness.disk.settings.syncMsMax = 500
  let flushes = 0
  let busy = true
  const flushAgain = (): void => {
    // Keys from all over the range, so that rows are added before and after the place that the sweep has reached.
    const commands = Array.from({ length: 10 }, (_, at) => put(`k${at * 400 + flushes}`, 'new'))
    story.machine.apply([story.log.commands(commands)], () => {
      story.machine.flush(story.log.last, bytes('s'), () => {
        flushes++
        if (busy) flushAgain()
      })
    })
  }
  let prepared = false
  story.machine.prepareCompaction(base, error => (prepared = error === null))
  flushAgain()
  story.harness.time.until(() => prepared)
  t.ok(flushes < 15, `the log may be compacted after ${flushes} flushes`)
  const before = flushes
  story.machine.compacted(base)
  story.harness.time.until(() => flushes === before + 15)
  busy = false
  t.same(
    story.historyRevisions.filter(each => each <= revision),
    [],
    'the old rows are deleted'
  )
  story.settle()
  for (const key of ['k0', 'k3', 'k3601', 'k3999']) {
    const answer = story.harness.call<Uint8Array>(done => story.machine.query(getAt(key, revision), done))
    const [, entry] = unpack(answer) as MsgpackValue[]
    t.equal(plain(entry)?.value, '9', `the flushes preserve ${key}`)
  }
})

void t.test('a compaction that is interrupted by a power failure is repeated', async t => {
  for (let seed = 0; seed < 20; seed++) {
    const story = new Story(seed)
    for (let round = 0; round < 3; round++) {
      story.apply(...Array.from({ length: 700 }, (_, at) => put(`k${at}`, String(round))))
      story.flush()
    }
    story.machine.compacted(2)
    story.settle()
    story.apply(put('k0', 'last'))
    let writes = 0
    story.onWrite = () => {
      if (writes++ === seed % 6)
        story.harness.time.env('cut').after(story.harness.random.below(2), () => story.harness.crash(true))
    }
    story.machine.flush(story.log.last, bytes('s'), () => {})
    story.settle()
    story.onWrite = null
    story.crash()
    const [entries, history] = story.counts()
    t.equal(entries, 700)
    t.ok(story.headCompacted > 0 || history === 1400, 'nothing is missing that the head does not tell of')
    story.machine.compacted(2)
    story.settle()
    story.apply(put('k0', 'again'))
    story.flush()
    story.settle()
    const left = story.historyRevisions
    t.ok(left.length > 0 && left.every(revision => revision > 1401), 'all has gone but what names record 3 or later')
    t.same(story.generations.slice(0, 1), [1401])
  }
})

void t.test('a start reads a long history only to finish an interrupted compaction', async t => {
  const story = new Story()
  const putAll = (): void => {
    story.apply(...Array.from({ length: 700 }, (_, at) => put(`${at}`.padEnd(900, 'k'), 'v')))
    story.flush()
  }
  /** Returns whether the history was read. */
  const restart = (): boolean => {
    story.crash()
    const readableRows = story.store.readableRows.bind(story.store)
    let isRead = false
    story.store.readableRows = (range, passes) => {
      isRead ||= range.from[2] === rowKind.history
      return readableRows(range, passes)
    }
    story.machine.attachLog({ base: 2, endBefore: () => 2, read: () => {} })
    story.machine.compacted(2)
    story.settle()
    return isRead
  }
  for (let round = 0; round < 4; round++) putAll()
  story.machine.compacted(2)
  story.settle()
  putAll()
  t.equal(restart(), true, 'the power has failed before the sweep')
  t.ok(story.historyRevisions.every(revision => revision > 1401))
  t.equal(restart(), false)
  t.equal(story.machine.compactedRevision, 1401)
})

void t.test('corrupt rows do not prevent a compaction, and a failed write ends the machine', async t => {
  const story = new Story()
  threeFlushes(story)
  const spoilt = [historyKey('a', 2 + 2), flushRowKey(5)]
  const corruption = new RowBatch()
  for (const key of spoilt) corruption.put(key, bytes('nonsense'))
  story.harness.call<void>(done => story.store.write(corruption, true, done))
  story.machine.compacted(4)
  story.settle()
  story.apply(put('c', '1'))
  story.flush()
  story.settle()
  t.same(story.historyRevisions, [9, 10])
  t.same(story.generations, [8, 10, 11])
  t.equal(story.harness.call<Uint8Array>(done => story.machine.query(getAt('c', 0), done)).length > 0, true)

  story.machine.compacted(5)
  story.settle()
  story.apply(put('c', '2'))
  story.flush()
  story.harness.disk.settings.ioErrorChance = 1
  story.settle()
  t.ok(story.harness.disk.faultCounts['io-error'] > 0)
  story.harness.disk.settings.ioErrorChance = 0
  const flushed = story.harness.outcome<void>(done => story.machine.flush(story.log.last, bytes('s'), done))
  t.ok(flushed.error, 'what would be written after it might not be found again')
})

function keysOf(rows: readonly RowPair[]): string[] {
  return rows.map(([key]) => toHex(key))
}

function hexOf(rows: readonly RowPair[]): string[] {
  return rows.map(([key, value]) => `${toHex(key)} ${toHex(value)}`)
}

function getAt(key: string, atRevision: number): Uint8Array {
  return pack([packReadRequest({ op: 'get', key: bytes(key), atRevision })])
}

type Step = { readonly commands: readonly VersionOneCommand[] } | { readonly base: number } | 'flush' | 'wait'

const stepArbitrary: fc.Arbitrary<Step> = fc.oneof(
  { weight: 5, arbitrary: fc.record({ commands: fc.array(commandArbitrary, { minLength: 1, maxLength: 6 }) }) },
  { weight: 2, arbitrary: fc.record({ base: fc.double({ min: 0, max: 1, noNaN: true }) }) },
  { weight: 3, arbitrary: fc.constant('flush' as const) },
  { weight: 1, arbitrary: fc.constant('wait' as const) }
)

/**
 * Checks that `compacted`, whose log begins after `base`, has exactly the rows that belong to the rest of the log.
 * `complete` has applied the same commands and was never compacted.
 */
function checkRows(compacted: Story, complete: Story, base: number): void {
  const below = complete.rowsOf(rowKind.flush).filter(row => index(row) <= base)
  const newest = Math.max(0, ...below.map(([key]) => revisionOfFlushRow(key)))
  const stays = ([key]: RowPair): boolean => {
    switch (key[2]) {
      case rowKind.history:
        return revisionOfHistory(key) > compacted.headCompacted
      case rowKind.effects:
        return toHex(key) >= toHex(effectsKey(base + 1))
      case rowKind.flush:
        return revisionOfFlushRow(key) >= newest
      default:
        return key[2] === rowKind.entry
    }
  }
  const found = compacted.rows().filter(([key]) => key[2] !== rowKind.header)
  // Only the keys: history rows of `compacted` also contain the values that its log no longer has.
  assert.deepEqual(keysOf(found), keysOf(complete.rows().filter(stays)))
  const others = ([key]: RowPair): boolean => key[2] !== rowKind.history
  assert.deepEqual(hexOf(found.filter(others)), hexOf(complete.rows().filter(stays).filter(others)))
}

function index([key, row]: RowPair): number {
  return indexOfFlushRow(key, row)!
}

void t.test('after any steps, exactly the rows that belong to the remaining log exist', async () => {
  fc.assert(
    fc.property(fc.array(stepArbitrary, { maxLength: 25, size: 'max' }), steps => {
      const compacted = new Story()
      const complete = new Story()
      const both = [compacted, complete]
      let flushed = 0
      let base = 0
      for (const step of steps) {
        if (step === 'wait') compacted.settle()
        else if (step === 'flush') flushed = both.map(story => story.flush()).at(-1)!.index
        else if (typeof step === 'object' && 'commands' in step) for (const story of both) story.apply(...step.commands)
        else if (typeof step === 'object') {
          base = Math.max(base, Math.floor(step.base * flushed))
          compacted.machine.compacted(base)
        }
      }
      for (const story of both) story.flush()
      compacted.settle()
      compacted.crash()
      // The crash can interrupt deletions and undo those that were not synced: a new run of the machine repeats them.
      compacted.machine.compacted(base)
      compacted.settle()
      compacted.flush()
      compacted.settle()
      checkRows(compacted, complete, base)
    }),
    { numRuns: runs }
  )
})
