// Snapshots of the key-value machine: the bytes of the stream, detection of corruption, and power failures during a
// restore.
import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { crc32 } from 'node:zlib'
import fc from 'fast-check'
import { t } from 'tap'
import { toHex, writeU16, writeU32 } from '../../../lib/base/bytes.ts'
import type { Env } from '../../../lib/base/env.ts'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import type { DiskLimits } from '../../../lib/sim/disk/disk.ts'
import { KvMachine } from '../../../lib/state/kv/kv-machine.ts'
import { createStateFiles } from '../../../lib/storage/files/state-files.ts'
import type { RangeCursor } from '../../../lib/storage/lsm/range-cursor.ts'
import { stateLimits } from '../../../lib/storage/rows/limits.ts'
import {
  allRows,
  effectsKey,
  entryKey,
  flushRowKey,
  historyKey,
  type RowPair,
  stateHeaderKey,
  writePacked,
  writeStateHeader
} from '../../../lib/storage/rows/row-format.ts'
import type { RowStore } from '../../../lib/storage/rows/row-store.ts'
import { StreamReader, streamEnd, streamHeader, streamRow } from '../../../lib/storage/rows/snapshot-stream.ts'
import type { SnapshotSource } from '../../../lib/storage/snapshot.ts'
import { SimDiskHarness } from '../../helpers/log/sim-disk-harness.ts'
import { rowsOf } from '../../helpers/machine/state-rows.ts'
import { bytes, del, env, Harness, increment, promised, put, Records, temporaryDirectory } from './harness.ts'

const runs = Number(process.env['FC_RUNS'] ?? 60)
const golden = new URL('golden/snapshot-1.txt', import.meta.url)

const head = { revision: 9, compacted: 9, applied: { index: 7, term: 2 }, sidecar: bytes('sidecar') }
const firstKey = entryKey('a\0\xff')
const sampleRows: readonly RowPair[] = [
  [stateHeaderKey, writeStateHeader(head)],
  [firstKey, writePacked(firstKey, ['an', 'entry'])],
  [flushRowKey(9), writePacked(flushRowKey(9), [7, 2, 5])]
]

function streamOf(rows: readonly RowPair[]): Uint8Array {
  const begin = Buffer.concat([streamHeader, ...rows.map(([key, value]) => streamRow(key, value))])
  return Buffer.concat([begin, streamEnd(rows.length, crc32(begin))])
}

/** The rows of a stream that comes in such pieces; whether it ended too. */
function readStream(stream: Uint8Array, pieces: readonly number[]): { rows: RowPair[]; ended: boolean } {
  const reader = new StreamReader()
  const rows: RowPair[] = []
  let at = 0
  for (let number = 0; at < stream.length; number++) {
    const piece = new Uint8Array(stream.subarray(at, at + pieces[number % pieces.length]!))
    at += piece.length
    reader.push(piece)
    for (let row = reader.next(); row !== null; row = reader.next()) {
      rows.push([new Uint8Array(row[0]), new Uint8Array(row[1])])
    }
    reader.copyRemainder()
    piece.fill(0xee)
  }
  return { rows, ended: reader.ended }
}

function plainRows(rows: readonly RowPair[]): string[] {
  return rows.map(([key, value]) => `${toHex(key)} ${toHex(value)}`)
}

void t.test('the bytes of format 1 are unchanged', async t => {
  const text = `${toHex(streamOf(sampleRows))}\n`
  if (process.env['UPDATE_GOLDEN'] === '1') writeFileSync(golden, text)
  t.equal(text, readFileSync(golden, 'utf8'))
})

void t.test('a stream is decoded to its rows from chunks of any size', async () => {
  const stream = streamOf(sampleRows)
  const pieces = fc.array(fc.integer({ min: 1, max: stream.length }), { minLength: 1, maxLength: 5 })
  fc.assert(
    fc.property(pieces, sizes => {
      const { rows, ended } = readStream(stream, sizes)
      assert.equal(ended, true)
      assert.deepEqual(plainRows(rows), plainRows(sampleRows))
    }),
    { numRuns: runs, examples: [[[1]], [[stream.length]]] }
  )
})

void t.test('a stream with a flipped bit or a missing end is refused', async t => {
  const stream = streamOf(sampleRows)
  for (let at = 0; at < stream.length; at++) {
    for (let bit = 0; bit < 8; bit++) {
      const altered = new Uint8Array(stream)
      altered[at]! ^= 1 << bit
      let outcome = 'taken'
      try {
        if (!readStream(altered, [stream.length]).ended) outcome = 'not ended'
      } catch (error) {
        outcome = error instanceof StrettoError ? error.code : 'thrown'
      }
      if (!['CORRUPT', 'BAD_REQUEST', 'not ended'].includes(outcome)) t.fail(`bit ${bit} of byte ${at}: ${outcome}`)
    }
    t.equal(readStream(stream.subarray(0, at), [7]).ended, false)
  }
})

void t.test('invalid sequences of rows are refused', async t => {
  const [headRow, entryRow, generationRow] = sampleRows
  const strange = Uint8Array.of(0, 0, 99, 1)
  const foreign = Uint8Array.of(0, 1, 1, 1)
  const cases: [string, readonly RowPair[]][] = [
    ['no head', [entryRow!, generationRow!]],
    ['a head that comes later', [entryRow!, headRow!]],
    ['keys that do not rise', [headRow!, generationRow!, entryRow!]],
    ['a key twice', [headRow!, entryRow!, entryRow!]],
    ['a kind of row that is not known', [headRow!, [strange, writePacked(strange, [1])]]],
    ['another group', [headRow!, [foreign, writePacked(foreign, [1])]]]
  ]
  for (const [name, rows] of cases) t.throws(() => readStream(streamOf(rows), [50]), { code: 'CORRUPT' }, name)
  const later = new Uint8Array(streamOf(sampleRows))
  writeU16(later, 0, 2)
  t.throws(() => readStream(later, [50]), { code: 'BAD_REQUEST' }, 'a later format')
  const other = new Uint8Array(streamOf(sampleRows))
  writeU16(other, 2, 2)
  t.throws(() => readStream(other, [50]), { code: 'CORRUPT' }, 'another kind of machine')
  const huge = new Uint8Array(streamOf(sampleRows))
  writeU32(huge, streamHeader.length + 2, 0x7fffffff)
  t.throws(() => readStream(huge, [50]), { code: 'CORRUPT' }, 'a row of two gigabytes is not waited for')
})

/** A flushed state with rows of every kind and of very different sizes, the largest of them this large. */
async function fill(harness: Harness, log: Records, bytesMax = 900_000): Promise<void> {
  for (let round = 0; round < 6; round++) {
    const rowsCount = Math.min(400, bytesMax / 100)
    const small = Array.from({ length: rowsCount }, (_, at) => put(`k${round}/${at}`, 'v'.repeat((at * 7) % 700)))
    await harness.apply(log.commands(small), log.commands([increment('n', 3), del(`k${round}/0`), put('empty', '')]))
    await harness.apply(log.commands([put(`large/${round}`, String(round).repeat(bytesMax))]))
    await harness.flush(log.last, bytes(`sidecar ${round}`))
  }
}

async function freeze(machine: KvMachine): Promise<SnapshotSource> {
  const source = await promised<SnapshotSource | null>(done => machine.snapshot(done))
  assert.ok(source)
  return source
}

async function readAll(source: SnapshotSource, pieceBytes = 65_536): Promise<Buffer> {
  const pieces = []
  for (let at = 0; at < source.size; at += pieceBytes) {
    pieces.push(await promised<Uint8Array>(done => source.read(at, pieceBytes, done)))
  }
  return Buffer.concat(pieces)
}

async function restore(machine: KvMachine, stream: Uint8Array, pieceBytes = 65_536): Promise<void> {
  const sink = machine.restore()
  for (let at = 0; at < stream.length; at += pieceBytes) {
    await promised<void>(done => sink.write(stream.subarray(at, at + pieceBytes), done))
  }
  await promised(done => sink.end(done))
}

void t.test('a large snapshot can be read from any offset, and restores all entries without history', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  const harness = await new Harness(`${directory.path}/source`).open()
  const log = new Records()
  await fill(harness, log)
  const source = await freeze(harness.machine)
  const expected = await harness.all({}, 1_000_000)
  await harness.apply(log.commands([put('k0/1', 'later'), del('large/0')]))
  await harness.flush(log.last)
  const whole = await readAll(source)
  t.equal(whole.length, source.size)
  t.equal(crc32(whole), source.hash)
  await fc.assert(
    fc.asyncProperty(fc.nat(whole.length), fc.integer({ min: 1, max: 300_000 }), async (offset, bytesMax) => {
      const read = await promised<Uint8Array>(done => source.read(offset, bytesMax, done))
      assert.equal(Buffer.compare(read, whole.subarray(offset, offset + bytesMax)), 0)
    }),
    { numRuns: runs }
  )
  source.close()
  const { rows } = readStream(whole, [1_000_000])
  t.same([...new Set(rows.map(([key]) => key[2]))], [0, 1, 4], 'no rows that name places in the log')
  t.equal(rows.filter(([key]) => key[2] === 4).length, 1, 'and one generation')

  const target = new Harness(`${directory.path}/target`)
  await restore(target.machine, whole)
  await target.close()
  const restored = await new Harness(`${directory.path}/target`).open()
  t.same(restored.opened, { durable: { index: 18, term: 1 }, sidecar: Buffer.from('sidecar 5') })
  t.same(await restored.all({}, 1_000_000), expected)
  t.equal(restored.machine.compactedRevision, restored.machine.revision)
  await t.rejects(restored.get('empty', 5), { code: 'COMPACTED' }, 'older revisions did not come along')
  const again = await freeze(restored.machine)
  t.equal(again.hash, source.hash, 'a snapshot of what was restored is the same')
  again.close()
  await Promise.all([harness.close(), restored.close()])
})

void t.test('a snapshot is restored only into an empty state', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  const harness = await new Harness(directory.path).open()
  await harness.apply(new Records().commands([put('a', '1')]))
  await harness.flush({ index: 1, term: 1 })
  await harness.close()
  const other = new Harness(directory.path)
  await t.rejects(restore(other.machine, streamOf(sampleRows)), { code: 'BAD_REQUEST' })
  const sink = other.machine.restore()
  await t.rejects(
    promised(done => sink.end(done)),
    { code: 'BAD_REQUEST' }
  )
  await other.close()
  const again = await new Harness(directory.path).open()
  t.equal((await again.get('a'))?.value, '1')
  await again.close()
})

/** A state that gives the value of one row corrupt, as long as `spoiled` names its key. */
class SpoiledStore {
  readonly store: RowStore
  spoiled: Uint8Array | null = null

  constructor(inner: RowStore) {
    this.store = replacing(inner, {
      view: () => {
        const view = inner.view()
        const get = (key: Buffer) => {
          const value = view.get(key)
          return value === undefined ? undefined : this.#of(key, value)
        }
        return { ...view, get, cursor: (range, reverse) => this.#spoil(view.cursor(range, reverse)) }
      }
    })
  }

  #spoil(rows: RangeCursor): RangeCursor {
    const of = (key: Buffer, value: Buffer): Buffer => this.#of(key, value)
    return replacing(rows, {
      get value() {
        return of(rows.key, rows.value)
      }
    })
  }

  #of(key: Buffer, value: Buffer): Buffer {
    if (this.spoiled === null || Buffer.compare(key, this.spoiled) !== 0) return value
    const corrupt = Buffer.from(value)
    corrupt[corrupt.length >> 1]! ^= 4
    return corrupt
  }
}

/** The object with some of its members replaced. */
function replacing<T extends object>(inner: T, members: Partial<T>): T {
  return new Proxy(inner, {
    get: (target, name) => {
      if (name in members) return Reflect.get(members, name) as unknown
      const value: unknown = Reflect.get(target, name, target)
      return typeof value === 'function' ? (value.bind(target) as unknown) : value
    }
  })
}

void t.test('a snapshot with a corrupt row fails, when it is created or read', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  const spoiler = new SpoiledStore(createStateFiles(directory.path))
  const machine = new KvMachine(spoiler.store, env)
  await promised(done => machine.open(done))
  const log = new Records()
  const apply = (...commands: ReturnType<typeof put>[]) =>
    promised(done => machine.apply([log.commands(commands)], done))
  await apply(put('a', '1'), put('b', '2'))
  await promised<void>(done => machine.flush(log.last, bytes('s'), done))
  await apply(put('a', '3'), increment('n'), put('a', 'x', { ifRevision: 1 }))
  await promised<void>(done => machine.flush(log.last, bytes('s'), done))
  const { revision } = machine
  const sent: [string, Uint8Array][] = [
    ['the head', stateHeaderKey],
    ['an entry', entryKey('a')],
    ['the generation', flushRowKey(revision)]
  ]
  for (const [name, key] of sent) {
    spoiler.spoiled = key
    await t.rejects(freeze(machine), { code: 'CORRUPT' }, name)
    spoiler.spoiled = null
    const source = await freeze(machine)
    const whole = await readAll(source)
    if (key !== stateHeaderKey) {
      spoiler.spoiled = key
      await t.rejects(readAll(source), { code: 'CORRUPT' }, `${name}, later`)
      spoiler.spoiled = null
      await t.rejects(readAll(source), { code: 'CORRUPT' }, 'and that snapshot is over')
    }
    source.close()
    t.equal(whole.length, source.size)
  }
  for (const key of [historyKey('a', 2), effectsKey(2), flushRowKey(3)]) {
    spoiler.spoiled = key
    const source = await freeze(machine)
    t.equal(crc32(await readAll(source)), source.hash, 'what is not sent is not looked at')
    source.close()
  }
  await promised<void>(done => machine.close(done))
})

void t.test('closing the machine ends pending snapshot reads', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  const harness = await new Harness(directory.path).open()
  const log = new Records()
  await fill(harness, log)
  const source = await freeze(harness.machine)
  const measuring = freeze(harness.machine)
  const reading = promised<Uint8Array>(done => source.read(0, 2_000_000, done))
  const closing = harness.close()
  await Promise.all([t.rejects(measuring, StrettoError), t.rejects(reading, StrettoError), closing])
  await t.rejects(readAll(source), { code: 'STOPPED' })
  await t.rejects(freeze(harness.machine), { code: 'STOPPED' })
  source.close()

  const target = new Harness(`${directory.path}/target`)
  const sink = target.machine.restore()
  await promised<void>(done => sink.write(streamOf(sampleRows), done))
  await target.close()
  await t.rejects(
    promised(done => sink.end(done)),
    { code: 'STOPPED' }
  )
})

/** A disk that writes a state of some KiB in as many steps as that of production one of some MiB. */
const smallLimits: DiskLimits = {
  state: { ...stateLimits, stepBytes: 2_621, unsyncedBytesMax: 41_943 },
  log: {},
  logRowsMax: Number.POSITIVE_INFINITY
}
const pieceBytes = 3_000

/** A stream of several batches, from a real machine. */
async function streamOfPieces(): Promise<Buffer> {
  const directory = temporaryDirectory()
  const harness = await new Harness(directory.path).open()
  const log = new Records()
  await fill(harness, log, 9_000)
  const source = await freeze(harness.machine)
  const stream = await readAll(source)
  source.close()
  await harness.close()
  directory.remove()
  return stream
}

/** Takes it in on a simulated disk, and cuts the power at write number `cutAt`; Infinity: after the end. */
function restoreWithCut(stream: Uint8Array, seed: number, cutAt: number) {
  let writes = 0
  let cut = false
  const cutPower = (): void => {
    if (cut) return
    cut = true
    harness.crash(true)
  }
  const issued = (): void => {
    if (writes++ === cutAt) harness.time.env('cut').after(harness.random.below(3) / 2, cutPower)
  }
  const harness: SimDiskHarness = new SimDiskHarness(seed, {}, { issued, limits: smallLimits })
  const mount = (): KvMachine => {
    const life: Env = harness.time.env('n1')
    return new KvMachine(harness.disk.mount(life).state('state-1'), life)
  }
  const sink = mount().restore()
  let answered = false
  let at = 0
  const next = (error: Error | null): void => {
    if (error !== null) throw error
    const piece = stream.subarray(at, (at += pieceBytes))
    if (piece.length > 0) sink.write(piece, next)
    else sink.end(error => (answered = error === null))
  }
  next(null)
  harness.time.until(() => answered || cut)
  cutPower()
  const machine = mount()
  const outcome = harness.outcome<{ readonly durable: { readonly index: number } }>(done => machine.open(done))
  harness.call<void>(done => machine.close(done))
  const store = harness.disk.mount(harness.time.env('n1')).state('state-1')
  harness.call<void>(done => store.open(done))
  const rows = rowsOf(store, allRows).length
  return { outcome, answered, writes, rows }
}

void t.test('after a power failure during a restore the state is complete or refused', async t => {
  const stream = await streamOfPieces()
  const whole = restoreWithCut(stream, 1, Number.POSITIVE_INFINITY)
  t.equal(whole.answered, true)
  t.ok(whole.writes > 10, `${whole.writes} writes`)
  t.match(whole.outcome, { error: null, result: { durable: { index: 18 } } })
  const kinds = new Set<string>()
  for (let run = 0; run < 8 * whole.writes; run++) {
    const { outcome, answered, rows } = restoreWithCut(stream, run % 8, Math.floor(run / 8))
    if (outcome.error !== null) {
      t.match(outcome.error, { code: 'CORRUPT' })
      t.equal(answered, false, 'a completed restore is durable')
      kinds.add('refused')
    } else if (outcome.result.durable.index === 0) {
      t.equal(rows, 0, 'empty is empty')
      t.equal(answered, false)
      kinds.add('empty')
    } else {
      t.equal(rows, whole.rows, 'whole is whole')
      kinds.add('whole')
    }
  }
  t.same([...kinds].toSorted(), ['empty', 'refused', 'whole'], 'all three happen')
})
