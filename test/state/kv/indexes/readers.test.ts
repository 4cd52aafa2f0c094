// What readers see of an index: no hidden key, and the observations of queries in transactions and watches.
import { t } from 'tap'
import { packScan } from '../../../../lib/protocol/kv/queries.ts'
import { readPageContent } from '../../../../lib/protocol/kv/read-page.ts'
import { packWatch, readChanges, type WatchQuery } from '../../../../lib/protocol/kv/watches.ts'
import { unpack } from '../../../../lib/protocol/msgpack.ts'
import type { ChangesPage } from '../../../../lib/state/kv/history/changes.ts'
import { declaration, definitionOf, indexQuery } from '../../../helpers/machine/index-requests.ts'
import { eventually } from '../../../helpers/time/real-time.ts'
import { bytes, del, increment, plain, promised, put, text } from '../harness.ts'
import { IndexHarness, putJson, rangeOf, txn, unchanged } from './index-harness.ts'

const byRank = definitionOf('r/', ['rank'])
const everything = { from: bytes(''), to: null }

/** Reads the hidden keys as another replica does. */
async function hiddenKeys({ state }: IndexHarness): Promise<string[]> {
  const scan = packScan({ from: bytes('\xff'), to: null, limit: 0, reverse: false, keysOnly: false, atRevision: 0 })
  const page = await promised<Uint8Array>(done => state.machine.answerRepair(scan, done))
  return readPageContent(page.subarray(1)).entries.map(({ key }) => text(key))
}

/** Collects the keys of each revision that a watch gets, with `*` for a hidden one, and the code of its end. */
function watch({ state }: IndexHarness, query: Partial<WatchQuery>): string[] {
  const seen: string[] = []
  const note = (entries: readonly { key: Uint8Array }[]) =>
    seen.push(entries.map(({ key }) => (key[0] === 0xff ? '*' : text(key))).join())
  const feed = state.machine.feed({
    open: true,
    events: (_, changes) => note(readChanges(changes).map(({ entry }) => entry)),
    entries: (_, { body }) => note(readPageContent(body).entries),
    progress: () => {},
    ended: (_, { code }) => seen.push(code)
  })
  const terms = { initial: false, previous: false, puts: true, deletes: true, failIfCompacted: true }
  feed.begin(1, packWatch({ ...everything, ...terms, after: null, progressMs: 0, scan: null, ...query }), 1e6)
  return seen
}

t.test('the stored form is frozen', async t => {
  const harness = await IndexHarness.create(t)
  const definition = definitionOf('t/*/', ['-~a', 'b', 'c', 'items.[].n', 'items.[].m'], { unique: true, keys: '*/r' })
  const record = { a: 'X\0', b: true, c: 'x'.repeat(512), items: [{ n: 1, m: -1 }, { n: 0 }] }
  await harness.run(declaration(definition, 't/7/'), putJson('t/7/8/r', record), putJson('t/7/8/s', record))
  const sha = Buffer.from('64164443bb63e338ef1cfdb12a57117cd1212270cc935a798f6e8a665cdf4659', 'hex').toString('latin1')
  const start = (kind: string) =>
    `\xff\xff\xff\xff\0\0\0\x01${kind}7/\xfb\x87\xff\0\xff\xfe\x02\x01\x04${record.c}\0\x02${sha}`
  const numbers = '\x03\xbf\xf0\0\0\0\0\0\0\x03\x40\x0f\xff\xff\xff\xff\xff\xff'
  t.same(await hiddenKeys(harness), [
    `${start('e')}\x03\x80\0\0\0\0\0\0\0\x018/r`,
    `${start('e')}${numbers}8/r`,
    start('u') + numbers
  ])
  t.same(harness.state.machine.indexes.pack(), [
    1,
    [[1, Buffer.from(definition), null, false, false, 1_024, 1, 1, 0, 1_000, 0, 2, 1_750, 0, 0]]
  ])
  t.equal(text(byRank), '\x96\x01\x91\xc4\x02r/\x91\xc4\0\x91\x93\x91\xc4\x04rank\0\xc0\xc2\x90')
  await harness.run({ op: 'dropIndex', id: 1, isForced: true })
  await harness.settle()
  t.same(await hiddenKeys(harness), [])
})

t.test('an index can span the namespaces of several customers, or all keys', async t => {
  const harness = await IndexHarness.create(t)
  const [across, global] = [definitionOf('t', ['n'], { keys: '/*/r/' }), definitionOf('', ['n'])]
  await harness.run(
    putJson('t/1/r/a', { n: 2 }),
    putJson('tx', {}),
    declaration(across, 't'),
    declaration(global, ''),
    putJson('t/2/r/a', { n: 1 })
  )
  t.same(await harness.keys(indexQuery(across, 't')), ['t/2/r/a', 't/1/r/a'])
  t.same(await harness.keys(indexQuery(global, '')), ['tx', 't/2/r/a', 't/1/r/a'])
  t.match(await harness.list(), [{ visitedKeys: 1 }, { visitedKeys: 2 }])
})

t.test('no request reads or writes a hidden key', async t => {
  const harness = await IndexHarness.create(t)
  const early = watch(harness, {})
  await harness.run(declaration(byRank, 'r/'), putJson('r/a', {}))
  const [key = ''] = await hiddenKeys(harness)
  const writes = [put(key, ''), del(key), increment(`${key}n`), put('\xff\xff\xff\xff', '')]
  t.same(await harness.run(...writes, ...writes.map(each => txn([each]))), Array(8).fill('BAD_REQUEST'))
  t.same(await harness.run(putJson('x', 1, { fencing: { key: bytes(key), token: 2 } })), ['FENCED'])
  t.same([await harness.state.get(key), await harness.state.get(key, 2)], [null, null])
  t.same(
    await harness.state.ask({ op: 'count', ...everything }, { op: 'count', from: bytes(key), to: bytes(`${key}z`) }),
    [2, 1, 0]
  )
  const { answer } = await harness.outcome(
    txn([
      { op: 'get', key: bytes(key) },
      { op: 'range', ...everything, limit: 0, countOnly: true }
    ])
  )
  t.same(unpack(answer!), [1, [null, 1]])
  const changes = harness.state.machine.changes({
    after: 1,
    upTo: 2,
    wants: () => true,
    previous: false,
    previousBytesMax: 0
  })
  t.equal((await promised<ChangesPage>(done => changes.next(1e6, done))).each[0]!.changes.length, 1)
  const watches = [early, watch(harness, { initial: true }), watch(harness, { after: 1 })]
  await eventually(() => watches.every(seen => seen.length > 0))
  t.same(watches, [['r/a'], ['r/a'], ['r/a']])
})

t.test('the digest shows replicas that have computed different entries', async t => {
  const digestWith = async (field: string) => {
    const harness = await IndexHarness.create(t)
    return (
      await harness.apply(
        harness.records.commands([declaration(definitionOf('r/', [field]), 'r/'), putJson('r/a', { a: 1, b: 2 })])
      )
    ).digest
  }
  t.not(await digestWith('a'), await digestWith('b'))
})

t.test('a query that writes overtake answers from one revision', async t => {
  const harness = await IndexHarness.create(t)
  const writeAll = (round: number) => txn(Array.from({ length: 3_000 }, (_, at) => putJson(`r/${at}`, { rank: round })))
  await harness.run(declaration(byRank, 'r/'), writeAll(2))
  for (const rest of [[], [{ op: 'compact', revision: 4 } as const]]) {
    const [{ revision, entries }] = await Promise.all([
      harness.result(indexQuery(byRank, 'r/')),
      harness.run(writeAll(harness.revision + 1), ...rest)
    ])
    t.equal(entries.filter(entry => plain(entry)!.value === `{"rank":${revision}}`).length, 3_000)
  }
})

t.test('an observation covers the entries up to the last one of its page', async t => {
  const harness = await IndexHarness.create(t)
  await harness.run(declaration(byRank, 'r/'), ...[1, 3, 5].map(rank => putJson(`r/${rank}`, { rank })))
  const query = indexQuery(byRank, 'r/', { limit: 2 })
  const page = await harness.result(query)
  const holds = async (range = {}) =>
    (unpack((await harness.outcome(txn([], [{ ...unchanged('r/', page), ...range }]))).answer!) as number[])[0] === 1
  const valuesOf = async (rest = {}) =>
    (await harness.result({ ...query, known: page.observation, limit: 4, ...rest })).entries.map(
      entry => plain(entry)!.value !== null
    )
  await harness.run(putJson('r/4', { rank: 4 }), putJson('r/1', { rank: 1, edited: true }))
  t.same([await holds(), await holds({ to: undefined }), await holds(rangeOf('x/'))], [true, false, false])
  t.same(await valuesOf(), [true, false, true, true], 'only unknown values are sent')
  t.same(await valuesOf({ atRevision: 3 }), [true, true])

  const observed = { observations: [page.observation], keys: [bytes('1'), bytes('3')] }
  const live = { ...rangeOf('r/'), after: page.revision, observed }
  for (const wrong of [{ initial: true }, { scan: { revision: 1, after: null } }])
    t.throws(() => watch(harness, { ...live, ...wrong }), /malformed/)
  const seen = watch(harness, live)
  await eventually(() => seen.length === 1)
  await harness.run(del('r/5'), del('r/3'))
  t.notOk(await holds(), 'an entry has gone')
  await harness.run(putJson('r/2', { rank: 2 }))
  t.notOk(await holds(), 'another has come')
  await eventually(() => seen.length === 3)
  await harness.run({ op: 'rebuildIndex', id: 1 })
  t.same(seen, ['r/1', 'r/3,*', '*', 'CONDITION_FAILED'])
  t.equal(harness.state.machine.watchersOf('r/1'), 0)
  t.throws(() => watch(harness, live), { code: 'CONDITION_FAILED' })
})
