// What the store saves for large values: reads from disk, and copies into the cache and into the history.
import { t } from 'tap'
import { packWatch, readChanges } from '../../../lib/protocol/kv/watches.ts'
import { pack, unpack } from '../../../lib/protocol/msgpack.ts'
import { StateTable } from '../../../lib/state/kv/table/state-table.ts'
import { HistoryHarness } from '../../helpers/machine/kv-history-model.ts'
import { packReadRequest } from '../../helpers/machine/pack-read-request.ts'
import { bytes, del, plain, put, text } from './harness.ts'

const large = (name: string): string => name.padEnd(100, '.')

function withFlushedValue(): HistoryHarness {
  const story = new HistoryHarness(1, { largeValueBytes: 100 })
  story.apply([put('a', large('old'))])
  story.flush()
  return story
}

t.test('a write reads the value that it replaces only if it returns that value', async t => {
  const reads = t.capture(StateTable.prototype, 'read', StateTable.prototype.read)
  for (const [command, returnsValue] of [
    [put('a', 'new'), false],
    [put('a', 'new', { ifRevision: 2 }), false],
    [del('a'), false],
    [put('a', 'new', { previous: true }), true],
    [put('a', 'new', { ifRevision: 1 }), true],
    [del('a', { previous: true }), true],
    [del('a', { ifRevision: 1 }), true]
  ] as const) {
    const story = withFlushedValue()
    reads()
    const [outcomes] = story.apply([command])
    t.equal(reads().length, returnsValue ? 1 : 0)
    if (returnsValue) t.equal(plain((unpack(outcomes!.each![0]!.answer!) as never[]).at(-1))?.value, large('old'))
    for (const revision of [2, story.model.revision]) t.same(story.get('a', revision), story.model.get('a', revision))
  }
})

t.test('a watch that asks for previous entries gets their values', async t => {
  const story = withFlushedValue()
  const received: string[] = []
  const feed = story.machine.feed({
    open: true,
    events: (_, packed) => void received.push(...readChanges(packed).map(({ previous }) => text(previous!.value!))),
    entries: () => {},
    progress: () => {},
    ended: (_, error) => t.fail(error.message)
  })
  const rest = { initial: false, previous: true, puts: true, deletes: true, progressMs: 0, scan: null }
  feed.begin(1, packWatch({ from: bytes(''), to: null, after: 2, failIfCompacted: true, ...rest }), 1_000_000)
  story.settle()
  story.apply([put('a', 'new')])
  story.settle()
  t.same(received, [large('old')])
  t.equal(story.log.reads, 0, 'the watch does not fall back on the history')
})

t.test('the value of a key that is read stays in the cache when it is overwritten', async t => {
  const story = withFlushedValue()
  story.get('a', 0)
  story.apply([put('a', large('new'))])
  story.flush()
  const reads = t.capture(StateTable.prototype, 'read', StateTable.prototype.read)
  t.match(story.get('a', 0), { value: large('new') })
  t.equal(reads().length, 0)
})

const manyKeys = Array.from({ length: 64 }, (_, at) => `key${at}`)

/** The cache of the harness has room for about four of these values. */
function withFullCache(): HistoryHarness {
  const story = new HistoryHarness(1, { largeValueBytes: 100 })
  story.apply(manyKeys.map(key => put(key, large(key))))
  story.flush()
  return story
}

t.test('a get reads its entry from disk once, also if the cache does not keep it', async t => {
  const story = withFullCache()
  const reads = t.capture(StateTable.prototype, 'read', StateTable.prototype.read)
  for (const key of [...manyKeys, 'absent']) t.same(story.get(key, 0), story.model.get(key, story.model.revision))
  t.equal(reads().length, manyKeys.length + 1)
})

t.test('the bytes that are reserved before an answer belong to no other answer', async t => {
  const story = withFullCache()
  const get = { op: 'get', key: bytes('key0'), atRevision: 0 } as const
  const count = { op: 'count', from: bytes(''), to: null, atRevision: 0 } as const
  const queries = [get, count, get, get].map(request => pack([packReadRequest(request)]))
  const answers = queries.map(query => story.harness.call<Uint8Array>(done => story.machine.query(query, done)))
  const before = answers.map(answer => [...answer])
  const { answerReservedBytes } = story.machine
  for (const { buffer, byteOffset } of answers)
    new Uint8Array(buffer, byteOffset - answerReservedBytes, answerReservedBytes).fill(0xc1)
  t.same(
    answers.map(answer => [...answer]),
    before
  )
})

const hotKeys = Array.from({ length: 10 }, (_, at) => `hot${at}`)

/** Writes eleven keys up to revision 12, and 30 later revisions. Returns the record of revision 12. */
function overwrite(story: HistoryHarness, areReplacedSoon: boolean): number {
  const write = (keys: readonly string[]): void => {
    for (const key of keys) story.apply([put(key, large(String(story.model.revision)))])
    story.flush()
  }
  write([...hotKeys, 'cold'])
  const base = story.flushed.index
  const others = Array<string>(19).fill('other')
  write(areReplacedSoon ? [...hotKeys, 'cold', ...others] : [...others, ...hotKeys, 'cold'])
  return base
}

for (const [name, compacted, { savedCopyBytesMin = 1_000, areReplacedSoon = true, isForced = true }] of [
  ['gives up a third of the history if that saves most copies', 22, {}],
  ['keeps the history if the copies are small', 12, { savedCopyBytesMin: 1_001 }],
  ['keeps the history if later revisions need the copies too', 12, { areReplacedSoon: false, savedCopyBytesMin: 0 }],
  ['keeps the history if a user has asked for the compaction', 12, { isForced: false }]
] as [string, number, { savedCopyBytesMin?: number; areReplacedSoon?: boolean; isForced?: boolean }][]) {
  t.test(`a compaction of the log ${name}`, async t => {
    for (const isFlushing of [false, true]) {
      const story = new HistoryHarness(1, { savedCopyBytesMin, flushesAwaitedMax: 0 })
      const base = overwrite(story, areReplacedSoon)
      if (isFlushing) story.beginFlush()
      story.cut(base, isForced)
      t.equal(story.machine.compactedRevision, compacted)
      story.crash()
      story.settle()
      t.equal(story.machine.compactedRevision, compacted, 'also after a crash')
      t.equal(story.get('hot0', compacted - 1), 'COMPACTED')
      for (let atRevision = compacted; atRevision <= story.model.revision; atRevision++)
        t.same(story.range({ atRevision }, 1e6), story.model.range('', null, atRevision))
    }
  })
}
