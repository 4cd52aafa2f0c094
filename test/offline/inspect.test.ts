// `inspect` on directories written by a real node: it describes them, detects corruption of every kind, and changes
// nothing.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import fileSystem, {
  chmodSync,
  chownSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync
} from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { type Test, t } from 'tap'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { toPromise } from '../../lib/base/process/to-promise.ts'
import { Random } from '../../lib/base/random.ts'
import { giveToOwnerOf } from '../../lib/offline/file-owner.ts'
import { type Inspection, inspectDirectory } from '../../lib/offline/inspect.ts'
import { compareSurvivors } from '../../lib/offline/recover.ts'
import { repairDirectory } from '../../lib/offline/repair.ts'
import { linkDatabase } from '../../lib/offline/temporary-directory.ts'
import { createStateFiles } from '../../lib/storage/files/state-files.ts'
import { createLogDatabase } from '../../lib/storage/leveldb/create-database.ts'
import { OpenError } from '../../lib/storage/log/errors.ts'
import { FileSlots } from '../../lib/storage/log/metadata/file-slots.ts'
import { type MetadataStore, openMetadata } from '../../lib/storage/log/metadata/metadata-store.ts'
import { allRows, type RowPair } from '../../lib/storage/rows/row-format.ts'
import { builtProgram } from '../helpers/cluster/built-program.ts'
import { copyOf, directoryOf, filledDirectory, pictureOf, toOldState } from '../helpers/cluster/data-directories.ts'
import { rowsOf } from '../helpers/machine/state-rows.ts'

const home = mkdtempSync(join(tmpdir(), 'stretto-inspect-'))
t.teardown(() => rmSync(home, { recursive: true, force: true }))
const whole = join(home, 'n1')
const filled = filledDirectory(whole).then(async options => {
  // Opening removes tables that the last start has left, which would bear any corruption.
  const state = createStateFiles(join(whole, 'state-1'))
  await toPromise(opened => state.open(opened))
  await toPromise(closed => state.close(closed))
  return options
})
/** The same directory as an older version would have left it. */
const old = join(home, 'old')
const oldFilled = filled.then(() => {
  cpSync(whole, old, { recursive: true })
  return toOldState(old)
})

t.test('an intact directory is described, and not changed', async t => {
  const options = await filled
  const before = pictureOf(whole)
  const inspection = await inspectDirectory(whole)
  t.strictSame(pictureOf(whole), before)
  t.strictSame(inspection.findings, [])
  t.strictSame(inspection.notes, [])
  t.match(inspection, { sound: true, trusted: true, id: 'n1', boot: 3, base: { index: 0, state: 1 } })
  t.strictSame(inspection.members, [
    { id: 'n1', address: options.advertise, role: 'voter', incarnation: inspection.incarnation }
  ])
  t.ok(inspection.log!.lastIndex > 30)
  t.ok(inspection.log!.blocks > 30)
  t.equal(inspection.mark!.index, inspection.log!.lastIndex)
  t.equal(inspection.mark!.chain, inspection.log!.chain)
  t.equal(inspection.state!.rows['entries'], 300)
  t.equal(inspection.state!.rows['head'], 1)
  t.ok(inspection.state!.sessions >= 3)
  t.ok(inspection.state!.appliedIndex! <= inspection.log!.lastIndex)
})

t.test('a state of an older version is described alike, and not changed', async t => {
  await oldFilled
  const before = pictureOf(old)
  const inspection = await inspectDirectory(old)
  t.strictSame(pictureOf(old), before)
  const { state, ...rest } = await inspectDirectory(whole)
  t.strictSame(inspection, { ...rest, directory: old, state: { ...state, bytes: inspection.state!.bytes } })
})

/** All rows of log and state. */
async function contentOf(directory: string): Promise<string> {
  const scratch = mkdtempSync(join(tmpdir(), 'stretto-content-'))
  try {
    const [logDirectory, stateDirectory] = [join(scratch, 'log'), join(scratch, 'state-1')]
    await linkDatabase(join(directory, 'log'), logDirectory)
    const log = createLogDatabase(logDirectory)
    await log.open()
    const rows: RowPair[] = await log.iterator().all()
    await log.close()
    cpSync(join(directory, 'state-1'), stateDirectory, { recursive: true })
    const state = createStateFiles(stateDirectory)
    await toPromise(done => state.open(done))
    rows.push(...rowsOf(state, allRows))
    await toPromise(done => state.close(done))
    return rows.map(row => row.map(bytes => Buffer.from(bytes).toString('hex')).join(' ')).join('\n')
  } finally {
    rmSync(scratch, { recursive: true, force: true })
  }
}

function flip(path: string, bit: number): void {
  const bytes = readFileSync(path)
  bytes[bit >> 3]! ^= 1 << (bit & 7)
  writeFileSync(path, bytes)
}

/**
 * Flips bits in the files of these directories, one after the other. Gives how often that was found, by kind of file.
 */
async function spoilAll(t: Test, whole: string, directories: readonly string[]): Promise<Map<string, number>> {
  const sound = await inspectDirectory(whole)
  const content = await contentOf(whole)
  const spoiled = copyOf(t, whole)
  const random = new Random(7)
  const found = new Map<string, number>()
  const harmless: string[] = []
  for (const directory of directories) {
    for (const name of readdirSync(join(whole, directory)).toSorted()) {
      if (!/^(CURRENT|MANIFEST(-\d+)?|\d+\.(ldb|log|table)|memory)$/.test(name)) continue
      const file = join(directory, name)
      const kind = name.replaceAll(/\d+/g, '')
      const { length } = readFileSync(join(whole, file))
      for (let run = 0; run < (length === 0 ? 0 : 6); run++) {
        // Of a table the last are near the end, where index and footer are; of the slots, where something is written.
        const nearEnd = Math.max(0, length * 8 - 1 - random.below(3_000))
        const inSlot = (run % 2) * 4096 * 8 + random.below(80 * 8)
        const bit = kind === 'memory' ? inSlot : run < 4 ? random.below(length * 8) : nearEnd
        flip(join(spoiled, file), bit)
        const inspection = await inspectDirectory(spoiled)
        if (!inspection.sound) found.set(kind, (found.get(kind) ?? 0) + 1)
        else {
          harmless.push(kind)
          t.strictSame({ ...inspection, directory: whole }, { ...sound, directory: whole }, `${file}, bit ${bit}`)
          t.ok((await contentOf(spoiled)) === content, `${file}, bit ${bit}: the same content`)
        }
        cpSync(join(whole, file), join(spoiled, file))
      }
    }
  }
  t.ok(harmless.length < 8, `hardly anything is without a check value: ${harmless.join(' ')}`)
  return found
}

t.test('a flipped bit in any file is detected, or has no effect', async t => {
  await filled
  const found = await spoilAll(t, whole, ['.', 'log', 'state-1'])
  t.strictSame([...found.keys()].toSorted(), ['.ldb', '.log', '.table', 'CURRENT', 'MANIFEST', 'MANIFEST-', 'memory'])
  t.ok(found.get('.ldb')! > 5 && found.get('.log')! > 3 && found.get('.table')! > 5, JSON.stringify([...found]))
})

t.test('a flipped bit in a state of an older version is detected, or has no effect', async t => {
  await oldFilled
  const found = await spoilAll(t, old, ['state-1'])
  t.strictSame([...found.keys()].toSorted(), ['.ldb', '.log', 'CURRENT', 'MANIFEST-'])
})

t.test('missing, shortened and empty files are reported', async t => {
  await filled
  const cases: readonly (readonly [name: string, spoil: (directory: string) => unknown, finding: RegExp])[] = [
    ['no slots', at => rmSync(join(at, 'memory')), /the file memory is missing/],
    ['empty slots', at => writeFileSync(join(at, 'memory'), 'nothing that was ever a slot'), /no slot can be read/],
    ['an empty file of slots', at => writeFileSync(join(at, 'memory'), ''), /metadata .* is lost/],
    ['slots of zeros', at => writeFileSync(join(at, 'memory'), Buffer.alloc(8192)), /metadata .* is lost/],
    ['slots of a failed start', at => createMetadataAnew(at), /metadata .* is lost/],
    ['no log', at => rmSync(join(at, 'log'), { recursive: true }), /the directory log is missing/],
    ['no state', at => rmSync(join(at, 'state-1'), { recursive: true }), /the directory state-1 is missing/],
    ['no table', at => rmSync(tableIn(join(at, 'log'))), /the log/],
    ['no table of the state', at => rmSync(tableIn(join(at, 'state-1'))), /the state/],
    ['an empty table', at => writeFileSync(tableIn(join(at, 'log')), ''), /its end is corrupt/],
    ['no CURRENT', at => rmSync(join(at, 'log', 'CURRENT')), /CURRENT is missing/],
    ['an empty MANIFEST', at => writeFileSync(manifestIn(join(at, 'state-1')), ''), /state/],
    ['a log that lacks acknowledged records', at => cutLog(at), /but \d+@\d+ was acknowledged/]
  ]
  for (const [name, spoil, finding] of cases) {
    const spoiled = copyOf(t, whole)
    await spoil(spoiled)
    const inspection = await inspectDirectory(spoiled)
    t.notOk(inspection.sound, name)
    t.match(inspection.findings.join('\n'), finding, name)
  }
})

/** As a start does that finds no metadata; it then refuses the log. */
async function createMetadataAnew(directory: string): Promise<void> {
  const path = join(directory, 'memory')
  rmSync(path)
  const identity = { id: 'n1', incarnation: '00000000000000aa' }
  const store = await toPromise<MetadataStore>(done => openMetadata(new FileSlots(path), realEnv(), identity, done))
  await toPromise(done => store.close(done))
}

function tableIn(directory: string): string {
  return join(directory, readdirSync(directory).find(name => /\.(ldb|table)$/.test(name))!)
}

function manifestIn(directory: string): string {
  return join(directory, readdirSync(directory).find(name => name.startsWith('MANIFEST'))!)
}

/** Empties the write-ahead file of the log, as if it had never been synced. */
function cutLog(directory: string): void {
  const log = join(directory, 'log')
  for (const name of readdirSync(log)) if (name.endsWith('.log')) writeFileSync(join(log, name), '')
}

t.test('unused and unfinished files after a crash are not reported as corruption', async t => {
  await filled
  const sound = await inspectDirectory(whole)
  const crashed = copyOf(t, whole)
  const [log, state] = [join(crashed, 'log'), join(crashed, 'state-1')]
  const table = readFileSync(tableIn(log))
  writeFileSync(join(log, '000998.ldb'), table.subarray(0, table.length / 2))
  writeFileSync(join(log, '000999.ldb'), '')
  writeFileSync(join(log, '000001.log'), 'of before')
  const wal = readdirSync(log).find(name => name.endsWith('.log') && name !== '000001.log')!
  writeFileSync(join(log, wal), Buffer.from([1, 2, 3, 4, 255, 0, 1, 9]), { flag: 'a' })
  writeFileSync(join(state, '00000998.table'), table.subarray(0, table.length / 2))
  writeFileSync(join(state, 'MANIFEST.new'), '')
  const inspection = await inspectDirectory(crashed)
  t.strictSame({ ...inspection, directory: whole }, sound)
  t.ok(await contentOf(crashed).then(async content => content === (await contentOf(whole))))
})

t.test('a table that a crash has left is not overwritten, although LevelDB uses its number again', async t => {
  await oldFilled
  const crashed = copyOf(t, old)
  for (const directory of ['log', 'state-1'].map(name => join(crashed, name))) {
    const last = Math.max(...readdirSync(directory).map(name => Number(/\d+/.exec(name)?.[0] ?? 0)))
    for (let number = last + 1; number < last + 5; number++)
      writeFileSync(join(directory, `${String(number).padStart(6, '0')}.ldb`), 'unfinished')
  }
  const before = pictureOf(crashed)
  t.match(await inspectDirectory(crashed), { sound: true })
  t.strictSame(pictureOf(crashed), before)
})

t.test('other directories, and those of nodes without a cluster, are refused', async t => {
  const scratch = directoryOf(t)
  const refused = async (directory: string, text: RegExp) => {
    const error = await inspectDirectory(directory).then(
      () => null,
      (error: unknown) => error
    )
    t.type(error, OpenError)
    t.match(error, { message: text })
  }
  await refused(join(scratch, 'nowhere'), /there is no directory/)
  await refused(scratch, /not a data directory/)
  writeFileSync(join(scratch, 'file'), '')
  await refused(join(scratch, 'file'), /is a file/)
})

t.test(
  'data without read permission do not count as absent',
  { skip: process.platform === 'win32' && 'needs file modes' },
  async t => {
    await filled
    const directory = copyOf(t, whole)
    // Root reads everything, so the data and this process belong to another user meanwhile.
    const isRoot = process.getuid!() === 0
    if (isRoot) {
      chownSync(dirname(directory), 12_345, 12_345)
      await giveToOwnerOf(dirname(directory), directory)
      process.seteuid!(12_345)
    }
    try {
      for (const hidden of [dirname(directory), directory, join(directory, 'log'), join(directory, 'state-1')]) {
        chmodSync(hidden, 0)
        await t.rejects(inspectDirectory(directory), { code: 'EACCES' }, hidden)
        await t.rejects(repairDirectory(directory), { code: 'EACCES' }, hidden)
        chmodSync(hidden, 0o700)
      }
      t.match(await inspectDirectory(directory), { sound: true })
    } finally {
      if (isRoot) process.seteuid!(0)
    }
  }
)

t.test('a file system that is read-only needs no lock, since no node can write there', async t => {
  await filled
  const directory = copyOf(t, whole)
  // It cannot be locked.
  rmSync(join(directory, 'log', 'LOCK'))
  mkdirSync(join(directory, 'log', 'LOCK'))
  await t.rejects(inspectDirectory(directory), { message: /cannot be opened/ })
  const { access } = fileSystem.promises
  const setAccess = (value: unknown): void => {
    Object.assign(fileSystem.promises, { access: value })
    syncBuiltinESMExports()
  }
  t.teardown(() => setAccess(access))
  setAccess(() => Promise.reject(Object.assign(new Error('EROFS: read-only file system'), { code: 'EROFS' })))
  t.match(await inspectDirectory(directory), { sound: true })
})

t.test('a directory in use is refused and not changed', async t => {
  const options = await filled
  const directory = copyOf(t, whole)
  const list = ['--id', 'n1', '--data-dir', directory, '--listen', options.advertise]
  const child = spawn(process.execPath, [builtProgram, 'start', ...list, '--cluster', `n1=${options.advertise}`])
  t.teardown(() => child.kill('SIGKILL'))
  let out = ''
  child.stdout.setEncoding('utf8')
  for await (const text of child.stdout as AsyncIterable<string>) {
    out += text
    if (out.includes('"event":"ready"')) break
  }
  await t.rejects(inspectDirectory(directory), {
    message: `${directory} is in use by a live process: stop that node first`
  })
  await t.rejects(repairDirectory(directory), { message: /in use by a live process/ })
  await t.rejects(compareSurvivors([directory]), { message: /in use by a live process/ })
  child.kill('SIGKILL')
  await once(child, 'close')
  const killed: Inspection = await inspectDirectory(directory)
  t.strictSame(killed.findings, [], 'what a killed node leaves is sound')
  t.equal(killed.boot, 4)
})
