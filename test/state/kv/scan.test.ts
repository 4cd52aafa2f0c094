// Scans: one fixed revision during writes and flushes, order, bounds, limits, and pages of limited size.
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { t } from 'tap'
import { packScan } from '../../../lib/protocol/kv/queries.ts'
import { type MsgpackValue, unpack } from '../../../lib/protocol/msgpack.ts'
import { scanPageBytesMax } from '../../../lib/state/kv/queries/scan.ts'
import type { ScanPage, Source } from '../../../lib/state/state-machine.ts'
import { createStateFiles } from '../../../lib/storage/files/state-files.ts'
import { HistoryHarness } from '../../helpers/machine/kv-history-model.ts'
import { type VersionOneCommand } from '../../helpers/machine/kv-writes.ts'
import { machineSuite } from '../../helpers/suites/machine.ts'
import type { MachineRig } from '../../helpers/suites/machine-driver.ts'
import {
  bytes,
  del,
  env,
  Harness,
  kvRig,
  type Plain,
  plain,
  promised,
  put,
  Records,
  readAll,
  temporaryDirectory
} from './harness.ts'

async function createRig(): Promise<MachineRig> {
  const directory = temporaryDirectory()
  return kvRig({ store: stateName => createStateFiles(join(directory.path, stateName)), env, remove: directory.remove })
}

machineSuite(t, 'the key-value machine', createRig)

function name(at: number): string {
  return `k${String(at).padStart(4, '0')}`
}

/** Some on disk, some in memory over them, some deleted in memory only. */
async function filledBed(path: string): Promise<{ readonly harness: Harness; readonly log: Records }> {
  const harness = await new Harness(path).open()
  const log = new Records()
  await harness.apply(log.commands(Array.from({ length: 1500 }, (_, at) => put(name(at), `disk ${at}`))))
  await harness.flush(log.last)
  const commands: VersionOneCommand[] = []
  for (let at = 0; at < 1500; at += 10) commands.push(put(name(at), `memory ${at}`), del(name(at + 5)))
  for (let at = 1500; at < 1600; at++) commands.push(put(name(at), `memory ${at}`))
  await harness.apply(log.commands(commands))
  return { harness, log }
}

void t.test('bounds, limit, direction and `keysOnly`, with entries on disk and in memory', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  const { harness } = await filledBed(directory.path)
  const all = await harness.all({}, 1000)
  t.equal(all.length, 1450)
  t.same(
    all.map(entry => entry.key),
    all.map(entry => entry.key).toSorted()
  )
  t.equal(all.find(entry => entry.key === name(10))?.value, 'memory 10')
  t.equal(all.find(entry => entry.key === name(11))?.value, 'disk 11')
  t.notOk(all.find(entry => entry.key === name(15)))
  t.same(await harness.all({ reverse: true }, 1000), all.toReversed())
  t.same(await harness.all({ limit: 7 }), all.slice(0, 7))
  t.same(await harness.all({ limit: 1450 }), all)
  t.same(await harness.all({ limit: 7, reverse: true }), all.toReversed().slice(0, 7))
  const some = all.filter(({ key }) => key >= name(15) && key < name(1520))
  t.same(await harness.all({ from: bytes(name(15)), to: bytes(name(1520)) }), some)
  t.same(await harness.all({ from: bytes(name(15)), to: bytes(name(1520)), reverse: true }), some.toReversed())
  t.same(
    await harness.all({ keysOnly: true }),
    all.map(entry => ({ ...entry, value: null }))
  )
  t.same(await harness.all({ from: bytes('x') }), [])
  t.same(await harness.all({ from: bytes('x'), to: bytes('a') }), [], 'an end before the start')
  t.equal(harness.machine.openScans, 0, 'a scan that has been read to its end is closed')
  await harness.close()
})

void t.test('pages have about the requested size, and never exceed the limit', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  const { harness, log } = await filledBed(directory.path)
  const small = await readAll(harness.scan({}), 1000)
  t.ok(Math.max(...small.sizes) <= 1010, `${Math.max(...small.sizes)} bytes`)
  t.ok(small.sizes.slice(0, -1).every(size => size > 400))
  t.equal(small.revisions.length, 1)
  const one = await readAll(harness.scan({ limit: 5 }), 1)
  t.equal(one.sizes.length, 5, 'at least one entry in each page')
  for (let at = 0; at < 12; at++) await harness.apply(log.commands([put(`large/${at}`, 'v'.repeat(700_000))]))
  await harness.flush(log.last)
  const large = await readAll(harness.scan({ from: bytes('large/') }), 1e9)
  t.equal(large.entries.length, 12)
  t.ok(Math.max(...large.sizes) <= scanPageBytesMax, 'a page is bounded whatever was asked for')
  await harness.close()
})

void t.test('a scan reads one revision while all keys are overwritten, deleted and flushed', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  const { harness, log } = await filledBed(directory.path)
  const before = await harness.all({}, 100_000)
  const scans = [harness.scan({}), harness.scan({ reverse: true })]
  const seen: Plain[][] = []
  for (const source of scans) seen.push(await onePage(source))
  for (let round = 0; round < 5; round++) {
    const commands: VersionOneCommand[] = []
    for (let at = 0; at < 1700; at++) commands.push(at % 3 === round % 3 ? del(name(at)) : put(name(at), `${round}`))
    await harness.apply(log.commands(commands))
    const flushing = harness.flush(log.last)
    if (round % 2 === 0) await flushing
    for (const [at, source] of scans.entries()) seen[at]!.push(...(await onePage(source)))
    await flushing
  }
  t.equal((await harness.get(name(2)))?.value, '4', 'meanwhile all has changed')
  for (const [at, source] of scans.entries()) {
    const rest = await readAll(source, 100_000)
    const found = [...seen[at]!, ...rest.entries]
    t.ok(isDeepStrictEqual(found, at === 0 ? before : before.toReversed()))
  }
  t.equal(harness.machine.openScans, 0)
  await harness.close()
})

void t.test('a scan can be closed twice, and then has no view', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  const { harness } = await filledBed(directory.path)
  const source = harness.scan({})
  t.equal(harness.machine.openScans, 1)
  source.close()
  source.close()
  t.equal(harness.machine.openScans, 0)
  await t.rejects(onePage(source), { code: 'STOPPED' }, 'a closed scan says so')
  await harness.close()
})

void t.test('scans that wait for slow clients need little memory, and continue at their revision', t => {
  const story = new HistoryHarness()
  const keys = Array.from({ length: 20 }, (_, at) => name(at))
  const write = (round: number): void => {
    const value = String(round).padEnd(10_000, '.')
    for (const key of keys) story.apply([put(key, value)])
    story.flush()
  }
  const readPage = (source: Source): readonly MsgpackValue[] => {
    const { bytes } = story.harness.call<ScanPage>(done => source.page(25_000, done))
    return (unpack(bytes) as readonly MsgpackValue[]).slice(1)
  }
  const all = { from: bytes(''), to: null, limit: 0, keysOnly: false, atRevision: 0 }
  const scans: { readonly source: Source; readonly revision: number; readonly found: MsgpackValue[] }[] = []
  write(0)
  let most = 0
  for (let round = 1; round <= 30; round++) {
    const source = story.machine.scan(packScan({ ...all, reverse: round % 2 === 0 }))
    scans.push({ source, revision: story.model.revision, found: [...readPage(source)] })
    write(round)
    most = Math.max(most, story.machine.openScans)
  }
  // Each of them keeps a memtable of 200,000 bytes, and the rows that it has read ahead.
  t.ok(most <= story.options.scanBytesMax! / 200_000, `${most} of 30 scans were open at once`)
  for (const [at, { source, revision, found }] of scans.entries()) {
    for (let page = readPage(source); page.length > 0; page = readPage(source)) {
      found.push(...page)
      if (found.length === keys.length) break
    }
    source.close()
    const expected = story.model.range('', null, revision)
    const entries = found.map(entry => plain(entry)!)
    t.ok(isDeepStrictEqual(at % 2 === 0 ? entries : entries.toReversed(), expected), `at ${revision}`)
  }
  t.equal(story.machine.openScans, 0)
  t.end()
})

void t.test('a scan whose revision is compacted meanwhile fails with COMPACTED', t => {
  const story = new HistoryHarness()
  const value = 'v'.repeat(10_000)
  const write = (): void => {
    for (let at = 0; at < 100; at++) story.apply([put(name(at), value)])
    story.flush()
  }
  write()
  let rounds = 0
  const compactBetween = (): void => {
    if (rounds++ > 0) return
    write()
    write()
    story.order(story.model.revision)
    story.flush()
    story.settle()
  }
  t.equal(story.range({}, 50_000, compactBetween), 'COMPACTED')
  t.equal(story.machine.openScans, 0)
  t.end()
})

void t.test('a scan or a machine can be closed while a page is read', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  const { harness } = await filledBed(directory.path)
  const source = harness.scan({})
  const page = onePage(source)
  source.close()
  await t.rejects(page, { code: 'STOPPED' })
  const pages = [harness.scan({}), harness.scan({ reverse: true })].map(onePage)
  const settled = Promise.allSettled(pages)
  await harness.close()
  for (const one of await settled) t.ok(one.status === 'fulfilled' || one.reason instanceof Error)
})

void t.test('a scan that outlives its machine reports no corruption, although the files are gone', async t => {
  const directory = temporaryDirectory()
  const { harness, log } = await filledBed(directory.path)
  await harness.flush(log.last)
  const sources = [harness.scan({}), harness.scan({ reverse: true }), harness.scan({})]
  for (const source of sources) t.ok((await onePage(source)).length > 0)
  const restarting = { code: 'UNAVAILABLE', fate: 'not-applied' }
  const waiting = t.rejects(onePage(sources[0]!), restarting)
  await harness.close()
  directory.remove()
  await waiting
  for (const source of sources.slice(1)) await t.rejects(onePage(source), restarting)
  t.equal(harness.machine.openScans, 0)
})

void t.test('a range at an earlier revision reads no rows after it was closed', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  const { harness } = await filledBed(directory.path)
  const { store } = harness
  const rows = store.rows.bind(store)
  let readsAfterClose = 0
  store.rows = (range, reverse) => {
    const cursor = rows(range, reverse)
    const [next, close] = [cursor.nextOrDeleted.bind(cursor), cursor.close.bind(cursor)]
    let closed = false
    cursor.nextOrDeleted = () => {
      if (closed) readsAfterClose++
      return next()
    }
    cursor.close = () => {
      closed = true
      close()
    }
    return cursor
  }
  const source = harness.scan({ atRevision: 1501 })
  const page = onePage(source)
  // The page is begun in this turn, and its rows are read in the next one.
  await new Promise<void>(resolve => env.defer(resolve))
  source.close()
  await t.rejects(page, { code: 'STOPPED' })
  t.equal(readsAfterClose, 0)
  await harness.close()
})

async function onePage(source: Source): Promise<Plain[]> {
  const page = await promised<ScanPage>(done => source.page(900, done))
  const [, ...entries] = unpack(page.bytes) as readonly MsgpackValue[]
  return entries.map(entry => plain(entry)!)
}
