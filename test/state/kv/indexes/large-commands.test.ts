// A command that takes many turns: readers see all of it or none, it has the same result as in one turn, and the leader
// refuses a deletion that its heap could not hold.
import assert from 'node:assert/strict'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { t } from 'tap'
import type { StrettoError } from '../../../../lib/base/errors/errors.ts'
import { type Command, packCommand } from '../../../../lib/protocol/kv/commands.ts'
import type { IndexResult } from '../../../../lib/protocol/kv/indexes/query.ts'
import { readEntry } from '../../../../lib/protocol/kv/queries.ts'
import { packWatch, readChanges } from '../../../../lib/protocol/kv/watches.ts'
import { pack } from '../../../../lib/protocol/msgpack.ts'
import { kvDefaults } from '../../../../lib/state/kv/kv-machine.ts'
import { declaration, definitionOf, indexQuery } from '../../../helpers/machine/index-requests.ts'
import { eventually } from '../../../helpers/time/real-time.ts'
import { bytes, del, put } from '../harness.ts'
import { IndexHarness, putJson, rangeOf, txn } from './index-harness.ts'
import { measureWork } from './work-meter.ts'

const times = <T>(length: number, make: (at: number) => T): T[] => Array.from({ length }, (_, at) => make(at))
const byTag = definitionOf('r/', ['tags.[]'], { unique: true })
const [records, tags] = [12, 100]
/** Record `at` has the tags from `1000 * at + first` on. */
const record = (at: number, first = 0, rest = {}) =>
  putJson(`r/${10 + at}`, { tags: times(tags, tag => 1_000 * at + first + tag) }, rest)
const withTag = (tag: number) => indexQuery(byTag, 'r/', { values: [tag] })
const clear: Command = { op: 'deleteRange', ...rangeOf('r/') }

async function withRecords(options = kvDefaults): Promise<IndexHarness> {
  const harness = await IndexHarness.create(t, options)
  await harness.run(declaration(byTag, 'r/'), ...times(records, at => record(at, 0, { ttlMs: 1_000 })))
  return harness
}

/** Runs `read` again and again during `write`. Returns how often entries were stored then, but not yet visible. */
async function readDuring(harness: IndexHarness, write: () => Promise<unknown>, read: () => Promise<void>) {
  const { machine } = harness.state
  const { revision } = machine
  let readsAhead = 0
  const progress = { isWritten: false }
  await measureWork(async () => {
    const written = write().then(() => (progress.isWritten = true))
    for (let bytes = machine.unflushedBytes; !progress.isWritten; await nextTurn()) {
      if (machine.revision === revision && machine.unflushedBytes > bytes + 10_000) readsAhead++
      bytes = Math.min(bytes, machine.unflushedBytes)
      await read()
    }
    await written
  })
  return readsAhead
}

const changes = {
  deletion: { write: (harness: IndexHarness) => harness.run(clear), left: 0 },
  expiry: { write: (harness: IndexHarness) => Object.assign(harness, { time: 5_000 }).step(), left: 0 },
  transaction: {
    write: (harness: IndexHarness) => harness.run(txn(times(records, at => record(at, 500)))),
    left: records
  }
}

for (const [name, { write, left }] of Object.entries(changes)) {
  for (const place of ['in memory', 'being flushed', 'on disk']) {
    t.test(`readers see all of a large ${name} or none, with the records ${place}`, async t => {
      const harness = await withRecords()
      if (place === 'on disk') await harness.restart()
      const flushed = place === 'being flushed' ? harness.state.flush(harness.records.last) : null
      const before = harness.revision
      const probes = [0, 1_000 * records - 901, 500]
      let reads = 0
      const read = async (): Promise<void> => {
        const tag = probes[reads++ % probes.length]!
        const atRevision = reads % 2 === 0 ? 0 : before
        const { revision, count } = await harness.result({ ...withTag(tag), atRevision })
        assert.equal(count, Number(revision === before ? tag !== 500 : tag === 500 && left > 0), `tag ${tag}`)
        const { indexes, revision: current } = harness.state.machine
        assert.equal(indexes.all[0]!.entries, tags * (current === before ? records : left))
      }
      t.ok((await readDuring(harness, () => write(harness), read)) >= 2)
      await flushed
      for (const _ of times(6, String)) await read()
      await harness.restart()
      for (const _ of times(6, String)) await read()
      t.strictSame([harness.revision, await harness.check(1)], [before + 1, []])
    })
  }
}

for (const [name, { write }] of Object.entries(changes)) {
  t.test(`a reader of an earlier revision gets each entry once while a large ${name} is being stored`, async t => {
    const harness = await withRecords()
    const atRevision = harness.revision
    await harness.run(put('other', ''))
    const read = async (): Promise<void> =>
      assert.deepEqual(await harness.keys({ ...withTag(0), atRevision }), ['r/10'])
    t.ok((await readDuring(harness, () => write(harness), read)) >= 2)
  })
}

t.test('a check finds nothing missing while a deletion is being stored', async t => {
  const harness = await withRecords()
  const check = async (): Promise<void> => assert.deepEqual(await harness.check(1), [])
  t.ok((await readDuring(harness, () => harness.run(clear), check)) >= 1)
})

t.test('a machine that is closed within a command has none of it, and then gives the result of 0.5.0', async t => {
  for (const turns of [3, 30]) {
    const harness = await withRecords()
    await harness.restart()
    const batch = harness.records.commands([record(0, 500), clear, del('r/10')])
    await measureWork(async () => {
      const interrupted = t.rejects(harness.state.apply(batch), { code: 'STOPPED' })
      for (let turn = 0; turn < turns; turn++) await nextTurn()
      await harness.crash()
      await interrupted
    })
    t.strictSame([await harness.keys(withTag(0)), await harness.check(1)], [['r/10'], []])
    // Replicas of both releases compare this digest.
    t.match(await harness.apply(batch), { revision: 14, digest: -1_393_085_961 })
  }
})

/** Collects the revisions that the watch of a live query gets, each with the number of its changes. */
function watch({ state }: IndexHarness, { observation, revision }: IndexResult): number[][] {
  const seen: number[][] = []
  const feed = state.machine.feed({
    open: true,
    events: (at, packed) => seen.push([at, readChanges(packed).length]),
    entries: () => {},
    progress: () => {},
    ended: () => {}
  })
  const terms = { initial: false, previous: false, puts: true, deletes: true, failIfCompacted: true, progressMs: 0 }
  const observed = { observations: [observation], keys: [] }
  feed.begin(1, packWatch({ ...rangeOf('r/'), ...terms, after: revision, scan: null, observed }), 1e6)
  return seen
}

t.test('a live query learns of a large revision, whenever its watch begins', async t => {
  const harness = await withRecords()
  const results = await Promise.all([5_000, 7_000, 9_000, 11_000, 999].map(tag => harness.result(withTag(tag))))
  const [early, unaffected] = [watch(harness, results[0]!), watch(harness, results[4]!)]
  const watches = [early]
  const revision = harness.revision + 1
  await measureWork(async () => {
    const cleared = harness.run(clear)
    await nextTurn()
    watches.push(watch(harness, results[1]!))
    while (harness.revision < revision) await nextTurn()
    watches.push(watch(harness, results[2]!))
    await cleared
  })
  await eventually(() => early.length > 0)
  await harness.restart(async () => {
    watches.push(watch(harness, results[3]!))
    await eventually(() => watches.every(seen => seen.length > 0))
  })
  t.strictSame([...watches, unaffected], [...times(4, () => [[revision, 1]]), []])
})

/** A quarter of a small heap is available, which suffices for the 200 keys of each of six records. */
async function withSmallHeap() {
  const harness = await withRecords({ ...kvDefaults, heapBytesMax: 3_500_000 })
  const check = (...commands: Command[]) =>
    harness.state.machine.check(pack(commands.map(packCommand)), commands.length)
  const decide = async (...commands: Command[]): Promise<StrettoError | null> => {
    for (; ; await nextTurn()) {
      const fault = check(...commands)
      if (fault?.code !== 'UNAVAILABLE') return fault
    }
  }
  return { harness, check, decide }
}

const first = (count: number): Command => ({ op: 'deleteRange', from: bytes('r/'), to: bytes(`r/${10 + count}`) })
const each = (count: number) => times(count, at => del(`r/${10 + at}`))
const refusal = { code: 'TOO_LARGE', reason: 'too-many-entries', message: /atomic: false.*max-old-space-size/ }

t.test('the leader refuses only the deletions that its heap could not hold', async t => {
  const { harness, check, decide } = await withSmallHeap()
  const { longestTurn } = await measureWork(async () => {
    t.match(check(first(7)), { code: 'UNAVAILABLE', fate: 'not-applied', retryAfterMs: 10 })
    t.equal(check(put('r/1', '{}'), { op: 'deleteRange', ...rangeOf('s/') }), null, 'other records need no count')
    for (const commands of [[first(7)], each(7), [txn(each(7))]]) t.match(await decide(...commands), refusal)
    for (const commands of [[first(6)], each(6), [txn(each(6))]]) t.equal(await decide(...commands), null)
  })
  t.ok(longestTurn <= 2 * tags)
  t.equal(harness.state.machine.openScans, 0)
  await harness.run(first(6))
  t.equal(check(clear), null, 'the whole index fits now')
})

t.test('the leader counts the entries that a record removes in any other way', async t => {
  const { harness, decide } = await withSmallHeap()
  const { leaseId } = readEntry((await harness.result(withTag(0))).entries[0])
  const either = (onTrue: object[], onFalse: object[]) => ({ ...txn(onTrue), onFalse }) as Command
  const ways: Record<string, (count: number) => Command[]> = {
    puts: count => times(count, at => putJson(`r/${10 + at}`, {})),
    transactions: count => times(count, at => txn([record(at, 500)])),
    appends: count => times(count, at => ({ op: 'append', key: bytes(`r/${10 + at}`), value: bytes('x') })),
    revocations: count => times(count, at => ({ op: 'revoke', leaseId: Number(leaseId) + at })),
    'the shorter branch': count => [either([del('a'), del('r/10')], [first(count)])],
    'both branches': count => [either(each(count), each(6))],
    'a nested branch': count => [txn([del('r/21'), either([first(count - 1)], each(2))])]
  }
  for (const [name, commands] of Object.entries(ways)) {
    t.match(await decide(...commands(7)), refusal, name)
    t.equal(await decide(...commands(6)), null, name)
  }
  t.equal(await decide(txn(times(records, at => record(at, 1)))), null, 'entries that stay do not count')
  const keeping = times(records, at => ({ ...put(`r/${10 + at}`, ''), keepsValue: true }))
  t.equal(await decide(txn(keeping), { op: 'revoke', leaseId: 1 }), null)
})

t.test('a record takes a share of the heap if it may remove entries', async t => {
  const { machine } = (await withSmallHeap()).harness.state
  const shareOf = (...commands: Command[]) => machine.heapShareOf(pack(commands.map(packCommand)), commands.length)
  t.equal(shareOf(put('s/1', '')), 0)
  t.equal(shareOf(...each(2)), 2 * shareOf(put('r/10', '')))
  t.ok(shareOf(clear) > 1)
})
