// `repair`: after corruption of any kind a real node starts again, without entries that were never written.
import {
  cpSync,
  lchownSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join, relative } from 'node:path'
import { crc32 } from 'node:zlib'
import { type Test, t } from 'tap'
import { writeU16, writeU32 } from '../../lib/base/bytes.ts'
import { toPromise } from '../../lib/base/process/to-promise.ts'
import { inspectDirectory } from '../../lib/offline/inspect.ts'
import { compareSurvivors } from '../../lib/offline/recover.ts'
import { type Repair, repairDirectory } from '../../lib/offline/repair.ts'
import type { ServerOptions } from '../../lib/options/options.ts'
import { memberKey } from '../../lib/raft/types.ts'
import { createStateFiles } from '../../lib/storage/files/state-files.ts'
import { type BaseRecord, readBase, writeBase } from '../../lib/storage/log/base-record.ts'
import { baseKey, readBlockKey } from '../../lib/storage/log/block-index.ts'
import { stateHeaderKey } from '../../lib/storage/rows/row-format.ts'
import { changeLog, corruptionOldBlock, removeOldBlock } from '../helpers/cluster/corrupt-log.ts'
import {
  copyOf,
  directoryOf,
  filledDirectory,
  optionsFor,
  pictureOf,
  runNode,
  toOldState
} from '../helpers/cluster/data-directories.ts'
import { putRow } from '../helpers/machine/state-rows.ts'
import { loseSector } from '../helpers/replace-function.ts'
import { eventually } from '../helpers/time/real-time.ts'

const home = mkdtempSync(join(tmpdir(), 'stretto-repair-'))
t.teardown(() => rmSync(home, { recursive: true, force: true }))
const whole = join(home, 'n1')
const filled = filledDirectory(whole)

/** Corrupts a byte in the middle of a file, or of its first `within` bytes. */
function hurt(path: string, within?: number): void {
  const bytes = readFileSync(path)
  const at = Math.floor((within ?? bytes.length) / 2)
  bytes[at]! ^= 0x10
  writeFileSync(path, bytes)
}

function filesOf(directory: string, pattern: RegExp): string[] {
  const names = readdirSync(directory).filter(name => pattern.test(name))
  return names.toSorted((a, b) => readFileSync(join(directory, b)).length - readFileSync(join(directory, a)).length)
}

function largest(directory: string, pattern: RegExp): string {
  return join(directory, filesOf(directory, pattern)[0]!)
}

/** A dry run first, which may change nothing; then the repair. */
async function repaired(t: Test, directory: string): Promise<Repair> {
  const before = pictureOf(directory)
  const dry = await repairDirectory(directory, { dryRun: true })
  t.strictSame(pictureOf(directory), before, 'a dry run changes nothing')
  const repair = await repairDirectory(directory)
  t.strictSame(repair.mended, dry.mended)
  t.strictSame(repair.unmendable, dry.unmendable)
  return repair
}

/** All keys as a node that is started with the directory has them. */
async function keysOf(options: ServerOptions, directory: string): Promise<Map<string, string>> {
  const keys = new Map<string, string>()
  await runNode({ ...options, dataDir: directory }, async client => {
    for await (const { key, value } of client.range({ prefix: '' })) keys.set(key, value)
  })
  return keys
}

t.test('an intact directory is not changed', async t => {
  await filled
  const before = pictureOf(whole)
  t.match(await repairDirectory(whole), { mended: [], kept: null, notes: [], unmendable: [] })
  t.strictSame(pictureOf(whole), before)
})

t.test('a log that LevelDB cannot open is restored completely', async t => {
  const options = await filled
  const before = await inspectDirectory(whole)
  for (const spoil of [
    (log: string) => hurt(largest(log, /^MANIFEST/)),
    (log: string) => rmSync(join(log, 'CURRENT')),
    (log: string) => writeFileSync(join(log, 'CURRENT'), 'MANIFEST-999999\n')
  ]) {
    const directory = copyOf(t, whole)
    spoil(join(directory, 'log'))
    const repair = await repaired(t, directory)
    t.match(repair, { kept: 'repaired-1', unmendable: [] })
    t.match(repair.mended, [/had lost the list of its files/, /rewritten/])
    const after = await inspectDirectory(directory)
    t.match(after, { sound: true, trusted: true, log: before.log })
    t.strictSame(readdirSync(join(directory, 'repaired-1')), ['log'])
  }
  const directory = copyOf(t, whole)
  rmSync(join(directory, 'log', 'CURRENT'))
  await repairDirectory(directory)
  t.strictSame(await keysOf(options, directory), await keysOf(options, copyOf(t, whole)))
})

/** Makes the directory that of a voter of two, or of a learner beside an only voter. */
function addMember(directory: string, role: 'voter' | 'learner' = 'voter'): Promise<void> {
  return changeLog(directory, async level => {
    const record = readBase((await level.get(baseKey()))!) as BaseRecord
    const { membership } = record.base
    const member = {
      key: memberKey('n2', '00000000000000aa'),
      id: 'n2',
      incarnation: '00000000000000aa',
      address: 'h:1'
    }
    const [voters, learners] =
      role === 'voter' ? [[...membership.voters, member.key], []] : [[member.key], membership.voters]
    const members = [...membership.members, member]
    const base = { ...record.base, membership: { ...membership, voters, learners, members } }
    await level.put(baseKey(), writeBase({ ...record, base }))
  })
}

/** Moves the beginning of the log after its first blocks. */
function compactLog(directory: string): Promise<void> {
  return changeLog(directory, async (level, blocks) => {
    const record = readBase((await level.get(baseKey()))!) as BaseRecord
    const { first, count, term, chain } = readBlockKey(blocks[5]!)!
    await level.put(
      baseKey(),
      writeBase({ ...record, base: { ...record.base, index: first + count - 1, term, chain } })
    )
  })
}

t.test('a corrupt block that the state contains stays, and the node compacts the log past it', async t => {
  const options = await filled
  const before = await inspectDirectory(whole)
  const directory = copyOf(t, whole)
  await corruptionOldBlock(directory)
  const corrupt = await inspectDirectory(directory)
  t.match(corrupt, { sound: false, needsRepair: false, trusted: true, log: before.log! })
  t.match(corrupt.findings, [/the state contains the corrupt records: the running node compacts the log past them/])
  const picture = pictureOf(directory)
  t.match(await repaired(t, directory), {
    mended: [],
    kept: null,
    unmendable: [],
    notes: [/compacts the log past them/]
  })
  t.strictSame(pictureOf(directory), picture)
  await runNode({ ...options, dataDir: directory }, async (client, server) => {
    await client.put('again', 'written')
    t.ok(await eventually(() => server.status().firstIndex > 1))
  })
  t.match(await inspectDirectory(directory), { sound: true, trusted: true })
})

t.test('a log with a missing block ends there, and the node needs its leader to recover', async t => {
  await filled
  const before = await inspectDirectory(whole)
  const directory = copyOf(t, whole)
  await addMember(directory)
  await removeOldBlock(directory)
  const repair = await repaired(t, directory)
  t.match(repair.mended, [/the log is rewritten up to/])
  t.match(repair.notes.join('\n'), /not trusted until a leader/)
  const after = await inspectDirectory(directory)
  t.match(after, { trusted: false, incarnation: before.incarnation, mark: before.mark! })
  t.ok(after.log!.lastIndex < before.log!.lastIndex)
  t.ok(after.log!.lastIndex > 0)
  t.notMatch(after.findings.join('\n'), /corrupt|cut off/)
  t.strictSame((await repairDirectory(directory)).mended, [])
  t.match(after, { sound: false, needsRepair: false }, 'the leader sends the rest')
})

t.test(
  'the log of an only member is not truncated, and the state is not replaced, since nobody has the rest',
  async t => {
    await filled
    const directory = copyOf(t, whole)
    await removeOldBlock(directory)
    const refused = {
      mended: [],
      kept: null,
      unmendable: [/no other voter can send the missing records: stretto recover/]
    }
    t.match(await repaired(t, directory), refused)
    hurt(largest(join(directory, 'state-1'), /\.table$/))
    const picture = pictureOf(directory)
    t.match(await repaired(t, directory), refused)
    t.strictSame(pictureOf(directory), picture)
  }
)

t.test('the log and the state of a learner are replaced although there is only one voter', async t => {
  await filled
  const directory = copyOf(t, whole)
  await addMember(directory, 'learner')
  await compactLog(directory)
  await changeLog(directory, (level, blocks) => level.del(blocks[8]!))
  rmSync(join(directory, 'state-1', 'MANIFEST'))
  t.match(await repaired(t, directory), { mended: [/the log is rewritten/, /state is replaced/], unmendable: [] })
})

t.test('an empty state is no corruption if a leader can send what the log no longer holds', async t => {
  await filled
  const directory = copyOf(t, whole)
  await compactLog(directory)
  rmSync(join(directory, 'state-1'), { recursive: true })
  mkdirSync(join(directory, 'state-1'))
  t.match(await inspectDirectory(directory), { sound: false, needsRepair: true, findings: [/needs a snapshot/] })
  t.match(await repaired(t, directory), { unmendable: [/no other voter can send: restore a backup/] })
  await addMember(directory)
  t.match(await inspectDirectory(directory), { sound: false, needsRepair: false, findings: [/needs a snapshot/] })
  t.match(await repaired(t, directory), { mended: [], notes: [/a leader sends/], unmendable: [] })
})

t.test('an unreadable table of the log is skipped', async t => {
  await filled
  const before = await inspectDirectory(whole)
  const directory = copyOf(t, whole)
  const log = join(directory, 'log')
  const table = largest(log, /\.ldb$/)
  await addMember(directory)
  const bytes = readFileSync(table)
  bytes.fill(0xff, bytes.length - 48)
  writeFileSync(table, bytes)
  const repair = await repaired(t, directory)
  t.match(repair.mended, [/had lost the list of its files/, /, without \d+ blocks that cannot be used/])
  const after = await inspectDirectory(directory)
  t.equal(after.trusted, false)
  // How much is left depends on which blocks the table held; it may have been the first.
  t.ok(after.log!.lastIndex < before.log!.lastIndex)
  t.match(after, { incarnation: before.incarnation, mark: before.mark! })
})

t.test('a page of zeros in the log, at which LevelDB would end the process, costs no more than the log', async t => {
  const whole = join(directoryOf(t), 'n1')
  const options = await optionsFor(whole)
  const keys = Array.from({ length: 300 }, (_, at) => `key/${at}`)
  await runNode(options, async client => {
    // Each is a block of the log, of which a page holds several.
    for (const key of keys) await client.put(key, 'x'.repeat(50))
  })
  // The next start moves the log to a table.
  await runNode(options, async () => {})
  const log = largest(join(whole, 'log'), /\.ldb$/)
  const { size } = statSync(log)
  t.ok(size > 5 * 4096, `${size} bytes`)
  for (const page of [0, 2, Math.floor(size / 4096) - 1]) {
    const directory = copyOf(t, whole)
    await addMember(directory)
    const table = join(directory, relative(whole, log))
    writeFileSync(table, readFileSync(table).fill(0, page * 4096, (page + 1) * 4096))
    t.match((await inspectDirectory(directory)).findings.join(), /log\/\d+\.ldb: .* corrupt/)
    const { best } = await compareSurvivors([directory])
    t.ok(best.last.index > 250, 'the state has what the log has lost')
    t.same((await repaired(t, directory)).unmendable, [])
  }
})

t.test('a sector that the disk refuses to read costs no more than what is in it', async t => {
  await filled
  const directory = copyOf(t, whole)
  await loseSector(t, join(directory, 'memory'), 0)
  await loseSector(t, join(directory, 'state-1', 'MANIFEST'), 0)
  t.match(await inspectDirectory(directory), { needsRepair: false, findings: [/slot 1 .* is corrupt/, /MANIFEST/] })
  await loseSector(t, largest(join(directory, 'state-1'), /\.table$/), 2)
  t.match(await repaired(t, directory), { mended: [/state is replaced/], unmendable: [] })
  await loseSector(t, largest(join(directory, 'log'), /\.ldb$/), 3)
  t.match((await inspectDirectory(directory)).findings, [/slot 1/, /blocks are corrupt/])
  t.match(await repaired(t, directory), { unmendable: [/stretto recover/] })
  const { best } = await compareSurvivors([directory])
  t.match(best, { unusable: null })
  t.ok(best.last.index > 0)
  await addMember(directory)
  t.match((await repaired(t, directory)).mended.join(), /the log is rewritten/)
  t.match((await inspectDirectory(directory)).findings, [/slot 1/, /was acknowledged/])
})

t.test('a corrupt state is rebuilt from the log', async t => {
  const options = await filled
  const keys = await keysOf(options, copyOf(t, whole))
  t.ok(keys.size >= 300)
  const cases: readonly (readonly [isOld: boolean, spoil: (state: string) => void, keeps: readonly string[]])[] = [
    [false, state => hurt(largest(state, /\.table$/)), ['state-1']],
    [false, state => rmSync(join(state, 'MANIFEST')), ['state-1']],
    [false, state => rmSync(state, { recursive: true }), []],
    [true, state => hurt(largest(state, /\.ldb$/)), ['state-1']],
    [true, state => rmSync(join(state, 'CURRENT')), ['state-1']]
  ]
  for (const [isOld, spoil, keeps] of cases) {
    const directory = copyOf(t, whole)
    if (isOld) await toOldState(directory)
    spoil(join(directory, 'state-1'))
    const repair = await repaired(t, directory)
    t.strictSame(repair.unmendable, [])
    t.strictSame(repair.kept === null ? [] : readdirSync(join(directory, repair.kept)), keeps)
    t.match(repair.mended, [/the state is replaced by an empty one/])
    t.match(repair.notes, ['the next start builds the state from the log'])
    t.match(await inspectDirectory(directory), { sound: true, state: { kind: 'empty', appliedIndex: 0 } })
    t.strictSame(await keysOf(options, directory), keys)
  }
})

t.test('a state with one corrupt copy of what leads to its rows stays as it is', async t => {
  const options = await filled
  const directory = copyOf(t, whole)
  const keys = await keysOf(options, copyOf(t, whole))
  hurt(join(directory, 'state-1', 'MANIFEST'))
  t.match(await inspectDirectory(directory), { sound: false, needsRepair: false })
  const repair = await repaired(t, directory)
  t.match(repair, { mended: [], kept: null, unmendable: [], notes: [/MANIFEST.*can be read from its copy/] })
  t.strictSame(await keysOf(options, directory), keys)
})

t.test('the next start repairs one corrupt metadata slot, and two cannot be repaired', async t => {
  const options = await filled
  const one = copyOf(t, whole)
  hurt(join(one, 'memory'), 80)
  t.match(await inspectDirectory(one), { sound: false, needsRepair: false })
  t.match(await repaired(t, one), { mended: [], kept: null, notes: [/the next start restores it/] })
  await runNode({ ...options, dataDir: one }, client => client.put('again', 'written'))
  t.strictSame((await inspectDirectory(one)).findings, [])

  const both = copyOf(t, whole)
  hurt(join(both, 'memory'), 80)
  hurt(join(both, 'memory'), 8192 + 80)
  t.match(await inspectDirectory(both), { needsRepair: true }, 'repair says what to do instead')
  t.match(await repaired(t, both), {
    mended: [],
    kept: null,
    unmendable: [/metadata of this node is lost.*members replace/]
  })
  rmSync(join(both, 'memory'))
  t.match(await repaired(t, both), { unmendable: [/members replace/] })
})

t.test('data of a later version are not treated as corruption, and not changed', async t => {
  await filled
  const directory = copyOf(t, whole)
  const store = createStateFiles(join(directory, 'state-1'))
  await toPromise(done => store.open(done))
  const row = store.get(stateHeaderKey)!
  writeU16(row, 0, 5)
  writeU32(row, row.length - 4, crc32(row.subarray(0, -4), crc32(stateHeaderKey)))
  await putRow(store, stateHeaderKey, row)
  await toPromise(done => store.close(done))
  t.match((await inspectDirectory(directory)).findings.join('\n'), /written in format 5.*use a newer version/)
  const before = pictureOf(directory)
  const repair = await repairDirectory(directory)
  t.match(repair, { mended: [], kept: null, unmendable: [/use a newer version: nothing is changed/] })
  t.strictSame(pictureOf(directory), before)
})

t.test('a log without any readable data cannot be repaired', async t => {
  await filled
  const directory = copyOf(t, whole)
  for (const name of filesOf(join(directory, 'log'), /\.(ldb|log)$/)) rmSync(join(directory, 'log', name))
  t.match(await repaired(t, directory), {
    mended: [],
    kept: null,
    unmendable: [/the log cannot be read.*stretto recover/]
  })
})

t.test('an interrupted repair can be repeated', async t => {
  await filled
  const directory = copyOf(t, whole)
  rmSync(join(directory, 'log', 'CURRENT'))
  mkdirSync(join(directory, 'repaired-1'))
  mkdirSync(join(directory, 'mending'))
  renameSync(join(directory, 'log'), join(directory, 'repaired-1', 'log'))
  cpSync(join(directory, 'state-1'), join(directory, 'mending', 'log'), { recursive: true })
  t.match((await repairDirectory(directory, { dryRun: true })).mended, [/interrupted/])
  t.match(await repairDirectory(directory), { kept: 'repaired-2', unmendable: [] })
  t.match(await inspectDirectory(directory), { sound: true, trusted: true })
})

t.test('a repair is repeated if a node has created a new log after the interruption', async t => {
  await filled
  const directory = copyOf(t, whole)
  mkdirSync(join(directory, 'repaired-1'))
  mkdirSync(join(directory, 'mending'))
  cpSync(join(directory, 'log'), join(directory, 'mending', 'log'), { recursive: true })
  renameSync(join(directory, 'log'), join(directory, 'repaired-1', 'log'))
  await changeLog(directory, () => Promise.resolve())
  t.match((await repairDirectory(directory, { dryRun: true })).mended, [/interrupted/])
  t.match(await repairDirectory(directory), { unmendable: [] })
  t.match(await inspectDirectory(directory), { sound: true, trusted: true })
})

t.test('a log that lost its base record is not replaced by that of an earlier repair', async t => {
  await filled
  const directory = copyOf(t, whole)
  cpSync(join(directory, 'log'), join(directory, 'repaired-1', 'log'), { recursive: true })
  mkdirSync(join(directory, 'mending', 'log'), { recursive: true })
  await changeLog(directory, level => level.del(baseKey()))
  t.match(await repairDirectory(directory), { mended: [], unmendable: [/lost its base record/] })
})

t.test('what an interrupted repair has prepared is removed although nothing is left to repair', async t => {
  await filled
  const directory = copyOf(t, whole)
  cpSync(join(directory, 'log'), join(directory, 'mending', 'log'), { recursive: true })
  t.match(await repairDirectory(directory), { mended: [], kept: null })
  t.notOk(readdirSync(directory).includes('mending'))
})

t.test('a failed repair leaves nothing behind', async t => {
  await filled
  const directory = copyOf(t, whole)
  rmSync(join(directory, 'log', 'CURRENT'))
  // The next number is rounded to the same one, so that the directory exists.
  mkdirSync(join(directory, `repaired-${2 ** 53}`))
  const picture = pictureOf(directory)
  await t.rejects(repairDirectory(directory), { code: 'EEXIST' })
  t.strictSame(pictureOf(directory), picture)
})

t.test(
  'what root creates belongs to the owner of the directory',
  { skip: process.getuid?.() !== 0 && 'needs root' },
  async t => {
    await filled
    const directory = copyOf(t, whole)
    const owner = 12_345
    for (const name of ['.', ...readdirSync(directory, { recursive: true, encoding: 'utf8' })])
      lchownSync(join(directory, name), owner, owner)
    rmSync(join(directory, 'log', 'CURRENT'))
    rmSync(join(directory, 'state-1', 'MANIFEST'))
    t.match((await repairDirectory(directory)).mended, [/list of its files/, /log is rewritten/, /state is replaced/])
    const names = readdirSync(directory, { recursive: true, encoding: 'utf8' })
    t.strictSame(
      names.filter(
        name => lstatSync(join(directory, name)).uid !== owner || lstatSync(join(directory, name)).gid !== owner
      ),
      []
    )
  }
)
