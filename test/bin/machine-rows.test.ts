// `stretto machine rows` selects the same rows from a backup file as from a node, and prints nothing of a bad file.
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { crc32 } from '../../lib/base/checksum/crc32.ts'
import { startNode, startStore } from '../../lib/embedded/embed.ts'
import { defineMachine, machineClient, type RowKey, table } from '../../lib/machine/machine.ts'
import { readBackup } from '../../lib/offline/backup-file.ts'
import { readBackupRows } from '../../lib/offline/backup-rows.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'

const machine = defineMachine({
  state: { note: table<unknown, RowKey>(), notes: table<unknown, RowKey>() },
  commands: {
    put({ state }, [name, keys, value]: ['note' | 'notes', RowKey[], unknown]) {
      for (const key of keys) state[name].set(key, value)
    }
  }
})
const options = { listen: '127.0.0.1:0', ballast: '0', log: { debug() {}, info() {}, warn() {}, error() {} } }

t.test('rows of a backup file', async t => {
  const directory = t.testdir({})
  const node = await startNode({ ...options, machine, dataDir: join(directory, 'data') })
  t.teardown(() => node.stop())
  const { call } = machineClient<typeof machine>(node)
  await call.put(['note', ['a', ['a'], ['a', 1], ['a', new Date(5)], 'a\0', 'ab', ['b', 1], 7], 5n])
  await call.put(['notes', Array.from({ length: 1_002 }, (_, at) => at), new Set([1])])
  // These rows cross the borders of the pieces in which a file is read.
  for (const key of ['x', 'y', 'z']) await call.put(['notes', [key], key.repeat(800_000)])
  const [file, encrypted, bad] = [join(directory, 'plain'), join(directory, 'encrypted'), join(directory, 'bad')]
  const withKey = { env: { STRETTO_BACKUP_KEY: 'ab'.repeat(32) } }
  await runCommand(['snapshot', 'save', file, '--endpoints', node.address])
  await runCommand(['snapshot', 'save', encrypted, '--endpoints', node.address], withKey)
  const live = (line: string) => runCommand(['machine', 'rows', ...line.split(' '), '--endpoints', node.address])
  const saved = (line: string, from = file, more = {}) =>
    runCommand(['machine', 'rows', ...line.split(' '), '--snapshot', from], more)

  await t.test('keys, prefixes and cursors select what a node selects', async t => {
    const cursor = /--after \S+/.exec((await saved('note --limit 6')).err)![0]
    for (const [selection, code, keys] of [
      ['--key "a"', 0, ['a']],
      ['--key ["a"]', 0, [['a']]],
      ['--key 7', 0, [7]],
      ['--key "b"', 3, []],
      ['--key 8', 3, []],
      ['--prefix ["b"]', 0, [['b', 1]]],
      ['--prefix ["a"]', 0, ['a', ['a'], ['a', 1], ['a', { $date: new Date(5).toISOString() }]]],
      ['--prefix "a" --limit 2', 0, ['a', ['a']]],
      ['--prefix "c"', 0, []],
      [cursor, 0, [['b', 1], 7]]
    ] as const) {
      const out = keys.map(key => `${JSON.stringify({ key, value: { $bigint: '5' } })}\n`).join('')
      for (const list of [live, saved]) t.hasStrict(await list(`note ${selection}`), { code, out }, selection)
    }
  })

  await t.test('only a live list of several pages is no snapshot', async t => {
    t.equal((await live('note')).err, '')
    const { out, err } = await live('notes')
    t.match(err, /^this list is no snapshot.*--snapshot FILE\n$/)
    t.equal(out.split('\n').length - 1, 1_005)
    await node.stop()
    const whole = { code: 0, signal: null, out, err: '' }
    t.strictSame(await saved('notes'), whole)
    t.strictSame(await saved('notes', encrypted, withKey), whole)
    t.strictSame(await saved('notes', '-', { input: readFileSync(file) }), whole)
  })

  await t.test('a mistake or a bad file gets one line, and no row', async t => {
    const refuses = async (line: string, from: string, text: string): Promise<void> =>
      void t.match(await saved(line, from), { code: /^[1-9]/, out: /^$/, err: new RegExp(`^.*${text}.*\n$`) }, text)
    await refuses('not', file, "no rows of a table 'not', only of note, notes")
    await refuses('note --key {}', file, 'invalid --key')
    await refuses('note --prefix a', file, 'not valid JSON')
    await refuses('note --key 7 --prefix 7', file, 'cannot be combined')
    await refuses('note --after x', file, 'another list')
    await refuses('note', encrypted, 'encrypted')
    await refuses('note', 'file:///backup', 'is a URL')
    await refuses('note', bad, 'no such file')
    const bytes = readFileSync(file)
    writeFileSync(bad, bytes.subarray(0, -1))
    await refuses('note', bad, 'truncated')
    bytes[bytes.lastIndexOf('zzz')] = 0
    writeFileSync(bad, bytes)
    await refuses('note', bad, 'backup is corrupt')
    bytes.writeUInt32BE(crc32(bytes.subarray(0, -4)), bytes.length - 4)
    writeFileSync(bad, bytes)
    await refuses('note', bad, 'a row .* is corrupt')

    const store = await startStore({ ...options, dataDir: join(directory, 'store'), thread: false })
    t.teardown(() => store.stop())
    await store.ready()
    await runCommand(['snapshot', 'save', join(directory, 'keys'), '--endpoints', store.address])
    await refuses('note', join(directory, 'keys'), 'not a machine of defineMachine')
  })

  await t.test('a snapshot that ends early is not taken for a shorter table', async t => {
    const pieces = (await readBackup(file)).snapshot()
    const rows = readBackupRows(pieces)
    t.equal([...(await rows.next()).value].length, 9)
    await pieces.return(undefined)
    await t.rejects(rows.next(), { code: 'CORRUPT', message: /incomplete/ })
  })
})
