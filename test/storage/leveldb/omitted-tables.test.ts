// When an unlisted table is a reason to keep LevelDB from opening a database, and when it is merely left over.
import {
  copyFileSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync
} from 'node:fs'
import { join } from 'node:path'
import { type Test, t } from 'tap'
import { checkLevelFiles, findOmission } from '../../../lib/storage/leveldb/check-files.ts'
import { createDatabase } from '../../../lib/storage/leveldb/create-database.ts'
import { directoryOf } from '../../helpers/cluster/data-directories.ts'
import { loseSector } from '../../helpers/replace-function.ts'

/** A closed database that has turned its first log file into a table, and has a later write in its second one. */
interface Flushed {
  readonly directory: string
  readonly manifest: string
  readonly table: string
  readonly log: string
  /** Takes the record of the flush from the manifest. */
  readonly loseFlush: () => void
}

async function flushed(t: Test): Promise<Flushed> {
  const directory = directoryOf(t)
  const [manifest, log, table] = ['MANIFEST-000002', '000004.log', '000005.ldb'].map(name => join(directory, name))
  const level = createDatabase(directory)
  await level.put(Buffer.from('a'), Buffer.from('first'))
  const { size } = statSync(manifest!)
  await level.compactRange(Buffer.from('z'), Buffer.from('z'))
  await level.put(Buffer.from('b'), Buffer.from('second'))
  await level.close()
  return { directory, manifest: manifest!, table: table!, log: log!, loseFlush: () => truncateSync(manifest!, size) }
}

type Change = (files: Flushed) => void

const cutLastByte = (path: string): void => truncateSync(path, statSync(path).size - 1)
const leaveTable: Change = ({ directory, table }) => copyFileSync(table, join(directory, '000099.ldb'))
const omission = 'MANIFEST-000002 is incomplete or outdated, and omits 000005.ldb'

const losses: Record<string, readonly Change[]> = {
  'has lost its last byte': [({ manifest }) => cutLastByte(manifest)],
  'has lost a record': [({ loseFlush }) => loseFlush()],
  'has lost a record, and nothing was written after it': [
    ({ loseFlush }) => loseFlush(),
    ({ log }) => truncateSync(log)
  ],
  'has lost a record, and the later log file has the number that a start would give it': [
    ({ loseFlush }) => loseFlush(),
    ({ directory, log }) => renameSync(log, join(directory, '000005.log'))
  ],
  'has lost its last byte, and a clean-up has deleted the log files': [
    ({ manifest }) => cutLastByte(manifest),
    ({ log }) => rmSync(log)
  ],
  'is empty, and a clean-up has deleted the log files': [
    ({ manifest }) => truncateSync(manifest),
    ({ log }) => rmSync(log)
  ]
}

for (const [name, changes] of Object.entries(losses)) {
  t.test(`a table is omitted if the manifest ${name}`, async t => {
    const files = await flushed(t)
    for (const change of changes) change(files)
    t.equal(await findOmission(files.directory), omission)
    const { faults, unused } = await checkLevelFiles(files.directory)
    t.strictSame([faults.map(({ text }) => text), unused], [[omission], []], 'the tools use all tables')
  })
}

const harmless: Record<string, readonly Change[]> = {
  'a stop has left one': [leaveTable],
  'a stop has left one, and a clean-up has deleted the log files': [leaveTable, ({ log }) => rmSync(log)],
  'a crash has left one, and an obsolete log file': [
    leaveTable,
    ({ directory, log }) => copyFileSync(log, join(directory, '000003.log'))
  ],
  'a start has failed after such a clean-up': [
    leaveTable,
    ({ log }) => rmSync(log),
    ({ directory }) => writeFileSync(join(directory, '000007.log'), '')
  ],
  'a crash has interrupted the record of a flush': [
    ({ manifest }) => cutLastByte(manifest),
    ({ directory, log }) => copyFileSync(log, join(directory, '000003.log'))
  ],
  'a crash has interrupted the flush of a deleted log file': [
    ({ loseFlush }) => loseFlush(),
    ({ table }) => cutLastByte(table)
  ],
  'all tables are listed, and an earlier log file is missing': [
    ({ directory, log }) => renameSync(log, join(directory, '000009.log'))
  ]
}

for (const [name, changes] of Object.entries(harmless)) {
  t.test(`no table is omitted if ${name}`, async t => {
    const files = await flushed(t)
    for (const change of changes) change(files)
    t.equal(await findOmission(files.directory), null)
  })
}

t.test('a missing CURRENT matters only if there are tables', async t => {
  const { directory, table } = await flushed(t)
  rmSync(join(directory, 'CURRENT'))
  t.equal(await findOmission(directory), 'CURRENT is missing')
  rmSync(table)
  t.equal(await findOmission(directory), null)
})

t.test('the manifest of a new database omits nothing while the first log file is there', async t => {
  // A directory in place of the second manifest ends the first opening before CURRENT changes, as a power failure can.
  const directory = directoryOf(t)
  mkdirSync(join(directory, 'MANIFEST-000002'))
  await t.rejects(createDatabase(directory).open())
  t.equal(readFileSync(join(directory, 'CURRENT'), 'utf8'), 'MANIFEST-000001\n')
  const { log, table } = await flushed(t)
  const first = join(directory, readdirSync(directory).find(name => name.endsWith('.log'))!)
  copyFileSync(log, first)
  copyFileSync(table, join(directory, '000003.ldb'))
  t.equal(await findOmission(directory), null)
  renameSync(first, join(directory, '000004.log'))
  t.equal(await findOmission(directory), 'MANIFEST-000001 is incomplete or outdated, and omits 000003.ldb')
})

t.test('the end of a long manifest is enough to notice an omission, also if it begins within a record', async t => {
  const directory = directoryOf(t)
  const level = createDatabase(directory)
  // The record of a flush has the first and the last key of its table.
  for (const letter of 'abcdefgh') {
    await level.put(Buffer.alloc(5_000, letter), Buffer.from('value'))
    await level.compactRange(Buffer.from('z'), Buffer.from('z'))
  }
  await level.close()
  const manifest = join(directory, 'MANIFEST-000002')
  t.equal(await findOmission(directory, 1), null)
  cutLastByte(manifest)
  t.match(await findOmission(directory, 1), /omits 000005.ldb/, 'a listed table, whose record was skipped')
  t.match(await findOmission(directory), /omits 000019.ldb/)
})

t.test('a manifest that the disk refuses to read is left to LevelDB, which reports the error', async t => {
  const { directory, manifest } = await flushed(t)
  await loseSector(t, manifest, 0)
  t.equal(await findOmission(directory), null)
})

t.test('unlisted tables count for the tools if a listed one is missing', async t => {
  const files = await flushed(t)
  leaveTable(files)
  t.strictSame((await checkLevelFiles(files.directory)).unused, ['000099.ldb'])
  rmSync(files.table)
  t.strictSame((await checkLevelFiles(files.directory)).unused, [])
})
