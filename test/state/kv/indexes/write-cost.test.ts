// The work of a command follows what it changes, and not the size or age of the store. No command makes a long turn.
import { t } from 'tap'
import type { Command } from '../../../../lib/protocol/kv/commands.ts'
import { declaration, definitionOf, indexQuery } from '../../../helpers/machine/index-requests.ts'
import { bytes, del, increment, put } from '../harness.ts'
import { IndexHarness, putJson, rangeOf, txn, unchanged } from './index-harness.ts'
import { measureWork, type Work } from './work-meter.ts'

const times = <T>(length: number, make: (at: number) => T): T[] => Array.from({ length }, (_, at) => make(at))
const byTag = definitionOf('r/', ['tags.[]'])
const byCode = definitionOf('r/', ['code'], { unique: true })
const keyOf = (at: number): string => `r/${10_000 + at}`
const keysFrom = (from: number, to: number) => ({ from: bytes(keyOf(from)), to: bytes(keyOf(to)) })
const record = (at: number, edit = 0, rest = {}) => putJson(keyOf(at), { code: at, tags: [at, -1 - edit] }, rest)

/** Each call works on records of its own. A null stands for an expiry record. */
const calls: Readonly<Record<string, (harness: IndexHarness) => Promise<Command | null> | Command | null>> = {
  insert: () => record(-1),
  replace: () => record(0, 99),
  delete: () => del(keyOf(1)),
  increment: () => increment('r/counter'),
  append: () => ({ op: 'append', key: bytes(keyOf(2)), value: bytes(' ') }),
  deleteRange: () => ({ op: 'deleteRange', ...keysFrom(3, 8) }),
  txn: async harness => {
    const observed = unchanged('r/', await harness.result(indexQuery(byTag, 'r/', { values: [8] })))
    const range = { op: 'range', ...keysFrom(8, 12), limit: 0, reverse: false, keysOnly: false, countOnly: false }
    return txn([record(8, 99), del(keyOf(9)), range], [observed])
  },
  revoke: async harness => {
    await harness.run({ op: 'grant', ttlMs: 60_000, leaseId: 7 }, record(12, 0, { leaseId: 7 }))
    return { op: 'revoke', leaseId: 7 }
  },
  expiry: async harness => {
    await harness.run(record(13, 0, { ttlMs: 1_000 }))
    harness.time += 2_000
    return null
  },
  declareIndex: () => declaration(definitionOf('r/', ['-code']), 'r/', 50),
  'step of a build': () => null,
  dropIndex: () => ({ op: 'dropIndex', id: 3, isForced: true }),
  'step of a drop': () => null
}

async function workOf(harness: IndexHarness, command: Command | null): Promise<Work> {
  return measureWork(async () => (command === null ? harness.step() : t.strictSame(await harness.run(command), ['ok'])))
}

async function unitsOfCalls(records: number, edits: number): Promise<Record<string, number>> {
  const harness = await IndexHarness.create()
  await harness.run(declaration(byTag, 'r/'), declaration(byCode, 'r/'))
  for (let edit = edits - 1; edit >= 0; edit--) await harness.run(...times(records, at => record(at, edit)))
  await harness.restart()
  const units: Record<string, number> = {}
  for (const [name, prepare] of Object.entries(calls))
    units[name] = (await workOf(harness, await prepare(harness))).units
  await harness.close()
  return units
}

t.test('each write does the same work at ten times the data and ten times the history', async t => {
  const units = await unitsOfCalls(30, 2)
  t.ok(units['deleteRange']! >= 5 * 4 * 2, 'the meter sees each key read and stored')
  t.strictSame(await unitsOfCalls(300, 2), units)
  t.strictSame(await unitsOfCalls(30, 20), units)
})

/** A turn ends after 128 units, but not within the entries that one record has in one index. */
const turnUnitsMax = 1_200

t.test('commands with many index entries take short turns', async t => {
  const harness = await IndexHarness.create(t)
  const fields = ['a', 'b', 'c', 'd', 'e', 'f']
  await harness.run(...fields.map(field => declaration(definitionOf('r/', ['tags.[]', field]), 'r/')))
  const large = (at: number, first: number, rest = {}) => putJson(keyOf(at), { tags: times(256, n => first + n) }, rest)
  const commands: Readonly<Record<string, Command | null>> = {
    txn: txn(times(3, at => large(at, 0, { ttlMs: 1_000 }))),
    put: large(0, 1_000),
    delete: del(keyOf(0)),
    deleteRange: { op: 'deleteRange', ...keysFrom(1, 2) },
    expiry: null
  }
  for (const [name, command] of Object.entries(commands)) {
    await harness.restart()
    harness.time += 2_000
    const { units, longestTurn } = await workOf(harness, command)
    t.ok(
      units >= 3 * turnUnitsMax && longestTurn <= turnUnitsMax,
      `${name}: ${longestTurn} of ${units} units in one turn`
    )
  }
})

t.test('a command with the most keys reads them in short turns, and so does one that passes deleted keys', async t => {
  const harness = await IndexHarness.create(t)
  const keys = times(10_000, keyOf)
  await harness.run(txn(keys.map(key => put(key, ''))))
  await harness.restart()
  const range = rangeOf('r/')
  const readingCommands: readonly Command[] = [
    txn(keys.map(key => ({ op: 'get', key: bytes(key) }))),
    txn([], [{ target: 'version', relation: 'eq', ...range, operand: 1 }]),
    txn([{ op: 'range', ...range, limit: 0, reverse: true, keysOnly: true, countOnly: true }])
  ]
  for (const command of readingCommands) t.ok((await workOf(harness, command)).longestTurn <= turnUnitsMax)
  const { units, longestTurn } = await workOf(harness, { op: 'deleteRange', ...range })
  t.ok(units >= 20_000 && longestTurn <= keys.length + turnUnitsMax, 'only the keys themselves are stored in one turn')
  const again = await workOf(harness, { op: 'deleteRange', ...range })
  t.ok(again.units >= 10_000 && again.longestTurn <= turnUnitsMax, `${again.longestTurn} of ${again.units} units`)
})
