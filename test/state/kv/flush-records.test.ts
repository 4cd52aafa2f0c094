// Flush records: they reveal that the disk lost a flush without an error.

import { cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { toHex } from '../../../lib/base/bytes.ts'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { FlushChain } from '../../../lib/storage/files/compat/flush-chain.ts'
import { createStateFiles } from '../../../lib/storage/files/state-files.ts'
import { flushRowKey, type StateHeader, stateHeaderKey, writePacked } from '../../../lib/storage/rows/row-format.ts'
import { createOldState, removeTables } from '../../helpers/machine/old-state.ts'
import { rowsOf } from '../../helpers/machine/state-rows.ts'
import { bytes, del, Harness, put, Records, temporaryDirectory } from './harness.ts'

/** Rows of generations, each [its revision, that of the one before; null: written before this was told]. */
function faultOf(rows: readonly (readonly [number, number | null])[], head: Partial<StateHeader>): string | null {
  const chain = new FlushChain()
  for (const [revision, previous] of rows) {
    const key = flushRowKey(revision)
    chain.take(key, writePacked(key, previous === null ? [revision, 1] : [revision, 1, previous]))
  }
  const fault = chain.check({ revision: 1, compacted: 0, applied: { index: 9, term: 1 }, sidecar: bytes(''), ...head })
  return fault === null ? null : fault.message
}

void t.test('each flush record names the previous one, and the head matches the newest', async t => {
  const chain = [[3, 0], [5, 3], [9, 5]] as const // biome-ignore format: a chain on one line
  t.equal(faultOf([], { revision: 1 }), null, 'nothing has ever changed')
  t.equal(faultOf(chain, { revision: 9 }), null)
  t.equal(faultOf([[5, 0], [9, 5]], { revision: 9 }), null, 'the first has been let go of') // biome-ignore format: as above
  t.equal(faultOf([[3, 0], [5, 0], [9, 5]], { revision: 9 }), null, 'it is about to be') // biome-ignore format: as above
  t.equal(faultOf([[9, 0]], { revision: 9, compacted: 9 }), null, 'as a snapshot brings it')
  const holes: [string, readonly (readonly [number, number | null])[], Partial<StateHeader>, number][] = [
    ['the first is missing', chain.slice(1), { revision: 9 }, 3],
    ['the first is missing, whatever may be let go of', chain.slice(1), { revision: 9, compacted: 9 }, 3],
    ['the second', [chain[0], chain[2]], { revision: 9 }, 5],
    ['the second, although it may be let go of', [chain[0], chain[2]], { revision: 9, compacted: 9 }, 5],
    ['the last, and a flush that changed nothing is there', chain.slice(0, 2), { revision: 9 }, 9],
    ['all of them, and a flush that changed nothing is there', [], { revision: 9, compacted: 9 }, 9],
    ['the head is an older one', chain, { revision: 5 }, 9]
  ]
  for (const [name, rows, head, missing] of holes) {
    t.equal(faultOf(rows, head), `the state has a hole: the flush at revision ${missing} is missing`, name)
  }
})

void t.test('flush records of older versions without a predecessor are accepted', async t => {
  t.equal(faultOf([[3, null], [9, null]], { revision: 9 }), null) // biome-ignore format: as above
  t.equal(faultOf([[3, null], [5, null]], { revision: 9 }), null) // biome-ignore format: as above
  t.equal(faultOf([[3, null], [9, 3]], { revision: 9 }), null) // biome-ignore format: as above
  t.match(faultOf([[3, null], [9, 5]], { revision: 9 }), /revision 5 is missing/) // biome-ignore format: as above
})

void t.test('after a flipped bit in a write-ahead file the state is one that was flushed, or an error', async t => {
  const whole = temporaryDirectory()
  t.teardown(() => {
    removeTables(whole.path)
    whole.remove()
  })
  const harness = await new Harness(whole.path, undefined, createOldState(whole.path)).open()
  const log = new Records()
  const states = new Map<string, string>()
  for (let flush = 0; flush < 40; flush++) {
    // Small records, records that go over the end of a block of the file, and some that change nothing.
    const values = ['v', 'v'.repeat(3000), 'v'.repeat(40_000)]
    const changes = [
      put(`k${flush % 7}`, `${flush} ${values[flush % 3]!}`),
      put(`n${flush}`, '1'),
      del(`n${flush - 3}`)
    ]
    await harness.apply(log.commands(flush % 8 === 5 ? [del('nothing')] : changes))
    await harness.flush(log.last, bytes('sidecar'))
    const shown = shownBy(harness)
    states.set(shown, `flush ${flush}`)
  }
  const copy = temporaryDirectory()
  t.teardown(copy.remove)
  cpSync(whole.path, copy.path, { recursive: true })
  await harness.close()
  const [wal] = readdirSync(copy.path).filter(name => name.endsWith('.log')) as [string]
  const sound = readFileSync(join(copy.path, wal))
  const outcomes = new Map<string, number>()
  for (const at of offsetsIn(sound)) {
    const bytes = new Uint8Array(sound)
    bytes[at]! ^= 1 << (at % 8)
    const outcome = await opened(copy.path, wal, bytes, states)
    outcomes.set(outcome, (outcomes.get(outcome) ?? 0) + 1)
    if (outcome === 'never was') t.fail(`a bit of byte ${at} makes a state that never was`)
  }
  t.ok((outcomes.get('CORRUPT') ?? 0) > 10, JSON.stringify([...outcomes]))
  t.ok((outcomes.get('flush 38') ?? 0) > 0 && outcomes.size > 2, JSON.stringify([...outcomes]))
})

/** Of each record of LevelDB's write-ahead file: its check value, length, type, and some of its content. */
function offsetsIn(wal: Uint8Array): number[] {
  const blockBytes = 32_768
  const headerBytes = 7
  const offsets: number[] = []
  for (let at = 0; at + headerBytes < wal.length; ) {
    const left = blockBytes - (at % blockBytes)
    if (left < headerBytes) at += left
    const length = wal[at + 4]! + 256 * wal[at + 5]!
    offsets.push(
      at,
      at + 4,
      at + 5,
      at + 6,
      at + headerBytes,
      at + headerBytes + (length >> 1),
      at + headerBytes + length - 1
    )
    at += headerBytes + length
  }
  return offsets.filter((at, number) => at < wal.length && (number % 8 === 0 || number >= offsets.length - 4))
}

/** Opens the directory with another write-ahead file: which state it shows, or why it does not open. */
async function opened(path: string, wal: string, content: Uint8Array, states: ReadonlyMap<string, string>) {
  const directory = temporaryDirectory()
  try {
    cpSync(path, directory.path, { recursive: true })
    writeFileSync(join(directory.path, wal), content)
    const harness = new Harness(directory.path)
    try {
      await harness.open()
      return states.get(shownBy(harness)) ?? (shownBy(harness) === '' ? 'empty' : 'never was')
    } catch (error) {
      return error instanceof StrettoError ? error.code : String(error)
    } finally {
      await harness.close().catch(() => {})
    }
  } finally {
    directory.remove()
  }
}

/** Head and entries on the disk. */
function shownBy({ store }: Harness): string {
  const rows = rowsOf(store, { from: stateHeaderKey, to: Buffer.of(0, 0, 2) })
  return rows.map(([key, value]) => `${toHex(key)} ${toHex(value)}`).join('\n')
}

void t.test('flush rows are deleted once the log before them is compacted', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  const harness = await new Harness(directory.path, undefined, createStateFiles(directory.path)).open()
  const log = new Records()
  const flush = async (value: string): Promise<void> => {
    await harness.apply(log.commands([put('a', value)]))
    await harness.flush(log.last, bytes('sidecar'))
  }
  for (const value of ['first', 'second', 'third']) await flush(value)
  harness.machine.compacted(3)
  let oldest = 0
  while (oldest !== 4) {
    // The head of a flush tells of it first.
    await flush('later')
    oldest = generations(harness)[0]!
  }
  await harness.close()
})

function generations({ store }: Harness): number[] {
  const rows = rowsOf(store, { from: flushRowKey(0), to: Buffer.of(0, 0, 5) })
  return rows.map(([key]) => Buffer.from(key).readUIntBE(5, 6))
}
