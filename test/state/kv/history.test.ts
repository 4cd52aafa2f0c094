// Reads and changes of earlier revisions, compared with a model that keeps everything, across flushes, compactions and
// crashes.
import assert from 'node:assert/strict'
import fc from 'fast-check'
import { t } from 'tap'
import { type ErrorCode, numberOfCode } from '../../../lib/base/errors/errors.ts'
import { type Command } from '../../../lib/protocol/kv/commands.ts'
import { packScan } from '../../../lib/protocol/kv/queries.ts'
import { type MsgpackValue, pack, unpack } from '../../../lib/protocol/msgpack.ts'
import { findCompactionRevision, type RetentionPolicy } from '../../../lib/state/kv/history/retention.ts'
import { HistoryHarness, type PlainChange } from '../../helpers/machine/kv-history-model.ts'
import { packReadRequest } from '../../helpers/machine/pack-read-request.ts'
import { rowsOnDisk } from '../../helpers/sim/state-image.ts'
import { bytes, del, env, increment, type Plain, plain, promised, put } from './harness.ts'

const runs = Number(process.env['FC_RUNS'] ?? 60)
const keys = ['a', 'a\0', 'ab', 'b', '\0', '\xff', 'n'] as const

function commandOf(kind: number, key: string, value: string): Command {
  if (kind < 5) return put(key, value)
  if (kind < 7) return del(key)
  if (kind < 8) return put(key, value, { ifRevision: 999 })
  if (kind < 9) return increment('n', 3)
  const onTrue = [put('t', value), del('ab'), increment('n', 1)]
  return { op: 'txn', compares: [], onTrue, onFalse: [] }
}

type Act =
  | { readonly act: 'apply'; readonly commands: readonly [number, number, string][] }
  | { readonly act: 'cut'; readonly at: number }
  | { readonly act: 'order'; readonly at: number }
  | { readonly act: 'flush' | 'begin' | 'crash' | 'pass' | 'settle' | 'space' }
  | { readonly act: 'read'; readonly at: number; readonly key: number; readonly flags: number }
  | { readonly act: 'long get'; readonly meanwhile: readonly Act[] }
  | {
      readonly act: 'changes'
      readonly from: number
      readonly to: number
      readonly flags: number
      readonly bytes: number
    }

const applied = fc.record({
  act: fc.constant('apply' as const),
  commands: fc.array(
    fc.tuple(fc.nat({ max: 9 }), fc.nat({ max: keys.length - 2 }), fc.string({ unit: 'binary-ascii', maxLength: 6 })),
    { minLength: 1, maxLength: 4 }
  )
})
const flushed = fc.record({ act: fc.constantFrom('flush' as const, 'flush' as const, 'begin' as const) })
const meanwhile = fc.array(fc.oneof(applied, flushed), { maxLength: 12, size: 'max' })
const share = fc.nat({ max: 1000 })
const actArbitrary: fc.Arbitrary<Act> = fc.oneof(
  { weight: 8, arbitrary: applied },
  { weight: 3, arbitrary: flushed },
  { weight: 1, arbitrary: fc.record({ act: fc.constant('long get' as const), meanwhile }) },
  { weight: 2, arbitrary: fc.record({ act: fc.constantFrom('crash' as const, 'pass' as const, 'settle' as const) }) },
  { weight: 1, arbitrary: fc.record({ act: fc.constant('space' as const) }) },
  { weight: 2, arbitrary: fc.record({ act: fc.constant('cut' as const), at: share }) },
  { weight: 1, arbitrary: fc.record({ act: fc.constant('order' as const), at: share }) },
  {
    weight: 8,
    arbitrary: fc.record({ act: fc.constant('read' as const), at: share, key: fc.nat({ max: 6 }), flags: fc.nat(7) })
  },
  {
    weight: 4,
    arbitrary: fc.record({
      act: fc.constant('changes' as const),
      from: share,
      to: share,
      flags: fc.nat(7),
      bytes: fc.constantFrom(1, 200, 1_000_000)
    })
  }
)

/** Between the compaction revision and the present, both with a little beyond. */
function between(story: HistoryHarness, at: number): number {
  const least = Math.max(1, story.machine.compactedRevision - 2)
  const most = story.model.revision + 2
  return least + Math.floor((at / 1001) * (most - least + 1))
}

/** What is read at `revision` is the truth; or compacted where it is now, or was when it was asked for. */
function check<T>(story: HistoryHarness, revision: number, ask: () => T | string, truth: () => T, what: string): void {
  const before = story.machine.compactedRevision
  const found = ask()
  if (revision < before) return assert.equal(found, 'COMPACTED', what)
  if (revision > story.model.revision) return assert.equal(found, 'FUTURE_REVISION', what)
  if (found === 'COMPACTED' && revision < story.machine.compactedRevision) return
  assert.deepEqual(found, truth(), what)
}

function rangeOf(story: HistoryHarness, revision: number, flags: number): Plain[] {
  const found = story.model.range('', null, revision)
  if ((flags & 1) !== 0) found.reverse()
  return (flags & 2) === 0 ? found : found.map(entry => ({ ...entry, value: null }))
}

function read(story: HistoryHarness, at: number, key: number, flags: number): void {
  const revision = between(story, at)
  const name = keys[key]!
  const { model } = story
  check(
    story,
    revision,
    () => story.get(name, revision),
    () => model.get(name, revision),
    `get ${JSON.stringify(name)} at ${revision}`
  )
  const scan = { atRevision: revision, reverse: (flags & 1) !== 0, keysOnly: (flags & 2) !== 0 }
  check(
    story,
    revision,
    () => story.range(scan, (flags & 4) === 0 ? 1 : 1e6),
    () => rangeOf(story, revision, flags),
    `range at ${revision}`
  )
  check(
    story,
    revision,
    () => story.count('a', 'b', revision),
    () => rangeOf(story, revision, 0).filter(each => each.key >= 'a' && each.key < 'b').length,
    `count at ${revision}`
  )
}

/** Gets more keys than fit into one slice. The second slice waits for `meanwhile`, as behind other long reads. */
function getInSlices(story: HistoryHarness, meanwhile: readonly Act[]): void {
  const names = Array.from({ length: 40 }, (_, at) => keys[at % keys.length]!)
  const gets = names.map(name => packReadRequest({ op: 'get', key: bytes(name), atRevision: 0 }))
  const { defer } = story.env
  const slices: (() => void)[] = []
  let answer: MsgpackValue[] = []
  story.settle()
  story.env.defer = slice => void slices.push(slice)
  story.msPerLook = 1
  story.machine.query(pack(gets), (error, packed) => {
    assert.ifError(error)
    answer = unpack(packed) as MsgpackValue[]
  })
  slices.shift()!()
  story.msPerLook = 0
  story.env.defer = defer
  for (const act of meanwhile) perform(story, act)
  assert.equal(answer.length, 0, 'the get waits for its second slice')
  for (const slice of slices) slice()
  story.harness.time.until(() => answer.length > 0)
  const { revision } = story.model
  assert.equal(answer[0], revision)
  assert.deepEqual(
    answer.slice(1).map(plain),
    names.map(name => story.model.get(name, revision))
  )
}

function walk(story: HistoryHarness, from: number, to: number, flags: number, bytesMax: number): void {
  const after = between(story, from)
  const upTo = Math.max(after, between(story, to))
  const previous = (flags & 1) !== 0
  // With `onlyKey` the log is read only where that key has changed.
  const onlyKey = (flags & 4) === 0 ? null : keys[from % keys.length]!
  const wants = (key: string): boolean =>
    onlyKey === null ? (flags & 2) === 0 || key.startsWith('a') : key === onlyKey
  const before = story.machine.compactedRevision
  const asked = { after, upTo, previous, wants, onlyKey }
  let found = story.changes(asked, bytesMax)
  // In a new life it may not be known yet how far back they go.
  for (let again = 0; found === 'UNAVAILABLE' && again < 10; again++) {
    story.harness.time.run(100)
    found = story.changes(asked, bytesMax)
  }
  if (upTo > story.model.revision) return assert.equal(found, 'FUTURE_REVISION')
  if (after < before) return assert.equal(found, 'COMPACTED')
  if (found === 'COMPACTED' && after < story.machine.compactedRevision) return
  const whole = story.expectedChanges.filter(each => each.revision > after && each.revision <= upTo && wants(each.key))
  const wanted = previous ? whole : whole.map(each => ({ ...each, before: null }))
  assert.deepEqual(sorted(found), sorted(wanted), `changes after ${after} up to ${upTo}`)
}

function sorted(changes: readonly PlainChange[] | string): readonly PlainChange[] | string {
  if (typeof changes === 'string') return changes
  return changes.toSorted((a, b) => a.revision - b.revision || (a.key < b.key ? -1 : 1))
}

function perform(story: HistoryHarness, act: Act): void {
  switch (act.act) {
    case 'apply':
      story.apply(act.commands.map(([kind, key, value]) => commandOf(kind, keys[key]!, value)))
      return
    case 'cut': {
      // Never beyond what is on disk, and at the end of a block.
      const ends = story.log.ends.filter(end => end <= story.flushed.index)
      const end = ends[Math.floor((act.at / 1001) * ends.length)]
      if (end === undefined) return
      story.cut(end, act.at % 2 === 0)
      // The compaction revision that a full disk has raised is durable with the next flush.
      return story.hasSpace ? undefined : story.flush()
    }
    case 'order':
      story.order(between(story, act.at))
      return
    case 'flush':
      return story.flush()
    case 'begin':
      return story.beginFlush()
    case 'crash':
      return story.crash()
    case 'pass':
      return story.pass([put('a', 'never'), put('b', 'never')])
    case 'settle':
      return story.settle()
    case 'space':
      story.hasSpace = !story.hasSpace
      return
    case 'read':
      return read(story, act.at, act.key, act.flags)
    case 'long get':
      return getInSlices(story, act.meanwhile)
    case 'changes':
      return walk(story, act.from, act.to, act.flags, act.bytes)
  }
}

void t.test('every readable revision equals that of the model', async () => {
  fc.assert(
    fc.property(fc.array(actArbitrary, { minLength: 10, maxLength: 60 }), fc.nat(), (acts, seed) => {
      // The list of recent deletions has no run, a few, or all of them.
      const deletions = { deletionsPerRun: 1 + (seed % 4), recentDeletionBytesMax: [0, 500, 1e6][seed % 3]! }
      const story = new HistoryHarness(seed, { largeValueBytes: 3, savedCopyBytesMin: 1, ...deletions })
      for (const act of acts) perform(story, act)
      story.flush()
      story.settle()
      for (const at of [0, 200, 400, 600, 800, 1000]) {
        read(story, at, at % 7, at % 8)
        walk(story, at, 1000, at % 8, 1_000_000)
        walk(story, 0, at, (at + 4) % 8, 300)
      }
    }),
    { numRuns: runs }
  )
})

void t.test('retention by age or size ends at a flush that is old enough, or far enough back in the log', async t => {
  const story = new HistoryHarness()
  const ends: number[] = []
  for (let round = 0; round < 8; round++) {
    story.apply([put('a', String(round))])
    story.flush()
    ends.push(story.model.revision)
  }
  const horizon = (terms: RetentionPolicy): number =>
    story.harness.call<number>(done => story.machine.revisionToCompactAt(terms, done))
  // Blocks are stamped from 1000 on, one millisecond apart.
  t.equal(horizon({ before: 999, bytes: null }), 0, 'all are younger')
  t.equal(horizon({ before: 1000, bytes: null }), ends[0])
  t.equal(horizon({ before: 1004, bytes: null }), ends[4])
  t.equal(horizon({ before: 9999, bytes: null }), ends[7])
  t.equal(horizon({ before: null, bytes: 1e9 }), 0)
  t.equal(horizon({ before: null, bytes: 0 }), ends[7])
  const block = story.log.blockBytes
  t.equal(horizon({ before: null, bytes: block * 3 }), ends[4], 'three records follow')
  t.equal(horizon({ before: 1005, bytes: block * 3 }), ends[5], 'what lets go of more counts')
  t.equal(story.order(ends[4]!), 0)
  story.flush()
  story.settle()
  t.equal(story.machine.released, 5, 'the log may be cut up to the record that brought it')
})

void t.test('the flushes are not read while the log is small enough', async t => {
  const parts = { env, store: { rows: () => t.fail('it reads them') }, records: { base: 7, endBefore: () => 7 } }
  const found = await promised<number>(done =>
    findCompactionRevision(parts as never, { before: null, bytes: 1000 }, done)
  )
  t.equal(found, 0)
})

void t.test('the state can be read from the compaction revision on, and changes after it', async t => {
  const story = new HistoryHarness()
  story.apply([put('a', '1')])
  story.apply([put('a', '2')])
  story.apply([del('a')])
  story.flush()
  story.apply([put('b', '1')])
  const code = (name: ErrorCode): number => numberOfCode(name)
  t.equal(story.order(6), code('FUTURE_REVISION'))
  t.equal(story.order(4), 0)
  t.equal(story.order(4), code('COMPACTED'))
  t.equal(story.order(3), code('COMPACTED'))
  t.equal(story.machine.revision, 5, 'it does not advance the revision')
  for (const life of ['in memory', 'on disk', 'cut', 'again']) {
    if (life === 'on disk') story.flush()
    if (life === 'cut') story.cut(3)
    if (life === 'again') {
      story.flush()
      story.crash()
      story.settle()
    }
    t.equal(story.get('a', 3), 'COMPACTED', life)
    t.equal(story.get('a', 4), null, 'deleted at the very compaction revision')
    t.same(story.range({ atRevision: 4 }, 1e6), [])
    t.equal(story.count('', null, 5), 1)
    t.equal(story.get('a', 6), 'FUTURE_REVISION')
    t.equal(story.changes({ after: 3, upTo: 5 }), 'COMPACTED', 'etcd #18089, #19179: never a walk without the deletion')
    t.match(story.changes({ after: 4, upTo: 5 }), [{ revision: 5, key: 'b' }])
    t.match(story.changes({ after: 4, upTo: 5 }, 0), [{ revision: 5 }], 'the smallest page still has a change')
    t.same(story.changes({ after: 5, upTo: 5 }), [])
    t.equal(story.changes({ after: 5, upTo: 6 }), 'FUTURE_REVISION')
    t.equal(story.order(4), code('COMPACTED'), 'the order is remembered')
  }
})

void t.test('an earlier value whose log entry was compacted survives its replacement and a power failure', async t => {
  for (let seed = 0; seed < 20; seed++) {
    const story = new HistoryHarness(seed)
    story.apply([put('a', 'old')])
    story.flush()
    story.cut(story.flushed.index)
    story.apply([put('b', 'other')])
    story.flush()
    const { revision } = story.machine
    story.apply([put('a', 'new')])
    story.flush()
    story.crash()
    t.match(story.get('a', revision), { value: 'old' }, `seed ${seed}`)
  }
})

function storedBytes(story: HistoryHarness): number {
  const rows = rowsOnDisk(story.harness.disk.states.get('state-1')!)
  return rows.reduce((bytes, [, value]) => bytes + value.length, 0)
}

void t.test(
  'on a nearly full disk, deleted values are not kept, and older revisions are compacted instead',
  async t => {
    for (const space of [true, false]) {
      const story = new HistoryHarness()
      story.hasSpace = space
      const names = Array.from({ length: 100 }, (_, at) => `k${at}`)
      for (const name of names) story.apply([put(name, 'v'.repeat(10_000))])
      story.flush()
      story.cut(story.flushed.index)
      story.apply([put('x', '1')])
      story.flush()
      const { revision } = story.machine
      story.apply(names.map(name => del(name)))
      story.flush()
      t.equal(storedBytes(story) > 1_000_000, space, 'the values are on disk')
      t.match(story.get('k1', revision), space ? { key: 'k1' } : 'COMPACTED')
      t.equal(story.get('k1', 0), null)
      story.crash()
      t.match(story.get('k1', revision), space ? { key: 'k1' } : 'COMPACTED', 'and after a power cut')
    }
  }
)

void t.test('a deletion right after the compaction revision is reported with its previous entry', async t => {
  const story = new HistoryHarness()
  story.apply([put('a', '1')])
  story.flush()
  story.apply([del('a')])
  story.apply([put('a', '2')])
  story.flush()
  story.order(2)
  story.cut(1)
  story.flush()
  story.settle()
  t.equal(story.machine.compactedRevision, 2)
  t.match(story.get('a', 2), { value: '1' }, 'its log entry is gone, and the value is kept')
  t.match(story.changes({ after: 2, upTo: 4, previous: true }), [
    { revision: 3, key: 'a', now: null, before: { value: '1' } },
    { revision: 4, key: 'a', now: { value: '2', create: 4, version: 1 }, before: null }
  ])
})

void t.test('a range returns entries of one revision while they are replaced, flushed and compacted', async t => {
  const story = new HistoryHarness()
  const names = Array.from({ length: 200 }, (_, at) => `k${String(at).padStart(3, '0')}`)
  for (const round of ['old', 'new']) {
    for (const name of names) story.apply([put(name, round)])
    story.flush()
  }
  const revision = 1 + names.length
  const wanted = rangeOf(story, revision, 0)
  let rounds = 0
  const entries = story.range({ atRevision: revision }, 500, () => {
    rounds++
    story.apply([put('k000', String(rounds))])
    if (rounds === 5) story.flush()
    // The log begins exactly where the range is of: all that it still needs has been kept.
    if (rounds === 6) story.cut(names.length)
  })
  t.same(entries, wanted)
  t.ok(rounds > 10)
})

void t.test('the history is complete up to the present revision while a record is applied', t => {
  const story = new HistoryHarness()
  story.apply([put('n', '7'), put('a', 'old')])
  story.flush()
  // The first commands do what they say. Others store computed values, change several keys or change nothing.
  const commands = Array.from({ length: 4000 }, (_, at) => commandOf(at < 80 ? 0 : at % 10, keys[at % 6]!, `${at}`))
  const revisionsRead = new Set<number>()
  const progress = { applied: false }
  story.msPerLook = 4
  story.beginApply(commands, error => {
    t.equal(error, null)
    progress.applied = true
  })
  const { expectedChanges } = story
  story.harness.time.until(() => story.machine.revision > 20)
  while (!progress.applied) {
    const { revision } = story.machine
    revisionsRead.add(revision)
    const expected = expectedChanges.filter(each => each.revision > revision - 3 && each.revision <= revision)
    const found = story.changes({ after: revision - 3, upTo: revision, previous: true })
    t.same(found, expected, `changes up to ${revision}`)
    t.same(story.range({ atRevision: revision }, 1e6), story.model.range('', null, revision), `range at ${revision}`)
    t.same(story.get('n', revision - 1), story.model.get('n', revision - 1), `get before ${revision}`)
  }
  t.ok(revisionsRead.size > 4, `${revisionsRead.size} revisions within the record`)
  t.end()
})

void t.test('40,000 changes of one key are read in one pass', async t => {
  const story = new HistoryHarness()
  const count = 40_000
  for (let from = 0; from < count; from += 4000) {
    const commands = Array.from({ length: 4000 }, (_, at) => put('busy', String(from + at)))
    story.apply(commands)
  }
  const begun = process.cpuUsage()
  const found = story.changes({ after: 1, upTo: 1 + count, previous: true }, 1_000_000)
  t.equal(found.length, count)
  // With one pass for each change this would take a minute.
  t.ok(process.cpuUsage(begun).user < 10_000_000, 'within seconds')
})

void t.test('large entries that are newer than the requested revision do not count towards its answer', async t => {
  const story = new HistoryHarness()
  const names = Array.from({ length: 9 }, (_, at) => `k${at}`)
  story.apply([{ op: 'txn', compares: [], onTrue: names.map(name => put(name, 'small')), onFalse: [] }])
  const { revision } = story.machine
  for (const name of names) story.apply([put(name, 'x'.repeat(1_048_576))])
  story.flush()
  // Nothing is in memory.
  story.crash()
  story.settle()
  const requests = names.map(name => packReadRequest({ op: 'get', key: bytes(name), atRevision: revision }))
  const answer = story.harness.call<Uint8Array>(done => story.machine.query(pack(requests), done))
  const [, ...entries] = unpack(answer) as MsgpackValue[]
  t.same(
    entries.map(entry => plain(entry)?.value),
    names.map(() => 'small')
  )
  const found = story.changes({ after: revision - 1, upTo: revision, previous: true, previousBytesMax: 8_388_608 })
  t.same(
    found,
    story.expectedChanges.filter(each => each.revision === revision)
  )
})

void t.test('the values of a transaction with 10,000 keys are read in one pass after their replacement', async t => {
  const story = new HistoryHarness()
  const names = Array.from({ length: 10_000 }, (_, at) => `k${at + 10_000}`)
  story.apply([{ op: 'txn', compares: [], onTrue: names.map(name => put(name, `old ${name}`)), onFalse: [] }])
  const { revision } = story.machine
  story.apply(names.map(name => put(name, 'new')))
  const expected = story.model.range('', null, revision)
  for (const where of ['in memory', 'on disk']) {
    if (where === 'on disk') story.flush()
    const begun = process.cpuUsage()
    const found = story.range({ atRevision: revision }, 1e6)
    const ms = process.cpuUsage(begun).user / 1_000
    t.same(found, expected, where)
    // With one pass for each value this would take half a minute.
    t.ok(ms < 15_000, `${where}: ${Math.round(ms)} ms`)
  }
})

void t.test(
  'a read of a revision that is compacted meanwhile fails, and the error names the first readable one',
  async t => {
    const story = new HistoryHarness()
    const names = Array.from({ length: 100 }, (_, at) => `k${at + 100}`)
    for (const round of ['1', '2', '3']) {
      for (const name of names) story.apply([put(name, round)])
      story.flush()
    }
    story.crash()
    const messages: string[] = []
    const heard = (error: Error | null): void => void messages.push(error === null ? 'answered' : error.message)
    const atRevision = 1 + names.length
    const source = story.machine.scan(
      packScan({ from: bytes(''), to: null, limit: 0, reverse: false, keysOnly: false, atRevision })
    )
    story.harness.call(done => source.page(500, done))
    story.machine.query(pack(names.map(name => packReadRequest({ op: 'get', key: bytes(name), atRevision }))), heard)
    story.cut(2 * names.length)
    story.settle()
    for (let pages = 0; messages.length < 2 && pages < 100; pages++) {
      source.page(500, (error, page) => {
        if (error !== null || page.last) heard(error)
      })
      story.settle()
    }
    t.equal(messages.length, 2)
    for (const message of messages) t.match(message, /nothing below 201 can be read/)
  }
)

void t.test('a count at a revision that is compacted while the query reads other entries fails', async t => {
  const story = new HistoryHarness()
  const names = Array.from({ length: 100 }, (_, at) => `k${at + 100}`)
  for (const round of ['1', '2', '3']) {
    for (const name of names) story.apply([put(name, round.repeat(round === '2' ? 33_000 : 1))])
    story.flush()
  }
  story.crash()
  const gets = names.map(name => packReadRequest({ op: 'get', key: bytes(name), atRevision: 201 }))
  const count = packReadRequest({ op: 'count', from: bytes(''), to: null, atRevision: 101 })
  const outcomes: (Error | null)[] = []
  story.machine.query(pack([...gets, count]), error => void outcomes.push(error))
  // The values of the gets are so large that they are loaded one after the other; their revision stays readable.
  const { reads } = story.log
  story.harness.time.until(() => story.log.reads > reads)
  story.cut(200)
  story.settle()
  t.match(outcomes, [{ code: 'COMPACTED', message: /revision 101 has been compacted/ }])
  t.equal(story.count('', null, 201), 100)
})
