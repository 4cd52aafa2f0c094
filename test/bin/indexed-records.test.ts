// `undo`, `import`, `export` and the backups of a store that has indexes.
import { join } from 'node:path'
import { t } from 'tap'
import { connect, op } from '../../lib/client/client.ts'
import { listIndexes, requestDrop } from '../../lib/collection/admin/index-admin.ts'
import { startStore } from '../../lib/embedded/embed.ts'
import { directoryOf, optionsFor } from '../helpers/cluster/data-directories.ts'
import {
  account,
  binaryOf,
  checkedIndexes,
  declareIndex,
  emailsIn,
  putAccounts
} from '../helpers/cluster/indexed-accounts.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { until } from '../helpers/time/awaited.ts'

const directory = t.testdir({ backup: {} })
const backupTo = `file://${directory}/backup`
const common = { id: 'n1', ballast: '0', thread: false, timeout: '1m' } as const
const store = await startStore({ ...common, listen: '127.0.0.1:0', dataDir: join(directory, 'n1'), backupTo })
const db = connect([store.address], { timeout: '1m' })
t.teardown(async () => {
  await db.close()
  await store.stop()
})
const run = (args: readonly (string | number)[], input = '') =>
  runCommand([...args.map(String), '--endpoints', store.address], { input })
const revisionNow = async (): Promise<number> => (await db.read('any')).revision

async function result(args: readonly (string | number)[], input = ''): Promise<object> {
  const { code, out, err } = await run(args, input)
  if (out === '') throw new Error(err)
  return { code, err, ...(JSON.parse(out) as object) }
}

const undoWrites = (prefix: string, at: number, ...more: (string | number)[]) =>
  result(['undo', prefix, '--prefix', '--writes', '--yes', '--at', at, ...more])

/** Each pair is `name=address`. */
function linesOf(prefix: string, pairs: string): string {
  const lineOf = ([name, email]: string[]) => `${JSON.stringify({ key: prefix + name!, value: account(email!) })}\n`
  return pairs
    .split(' ')
    .map(pair => lineOf(pair.split('=')))
    .join('')
}

async function backedUp(): Promise<void> {
  const { appliedIndex } = store.status()
  await until('the backup has all writes', () => store.status().backup!.restorableIndex >= Math.max(1, appliedIndex))
}

await backedUp()

await t.test('while the newest revisions are the steps of a build', async t => {
  const good = await putAccounts(db, 'built/', { a: '1', b: '2', c: '3', d: '4' })
  const last = await putAccounts(db, 'built/', { a: 'wrong' })
  await declareIndex(db, 'built/', { stepWork: 1 })
  await checkedIndexes(db)
  t.equal(await revisionNow(), last + 4)
  t.equal((await run(['export'])).out.trim().split('\n').length, 4, 'an export has only the records')
  t.match(await run(['history', 'absent']), { code: 3 })
  const mirror = await db.mirror({ prefix: '' })
  t.match(mirror, { size: 4, revision: last + 4 })
  await mirror.close()
  t.match(await undoWrites('', good), { code: 0, transactions: 1, keys: 1, internal: 0 })

  const file = join(directory, 'snapshot')
  await run(['snapshot', 'save', file])
  t.match(JSON.parse((await runCommand(['snapshot', 'verify', file])).out), { keys: 4, machineVersion: 6 })
  await backedUp()
  for (const source of [[file], [backupTo, '--at', String(last + 2)]]) {
    const { dataDir, advertise } = await optionsFor(join(directoryOf(t), 'restored'))
    t.match(
      await runCommand([
        'snapshot',
        'restore',
        ...source,
        '--data-dir',
        dataDir,
        '--id',
        'n1',
        '--cluster',
        `n1=${advertise}`
      ]),
      { code: 0 }
    )
    const restored = await startStore({ ...common, dataDir, listen: advertise })
    t.ok((await putAccounts(restored.db, 'built/', { b: 'new' })) > 2 ** 32)
    t.same(await checkedIndexes(restored.db), [{ id: 1, entries: 4, findings: [] }], 'a restore continues the build')
    await t.rejects(putAccounts(restored.db, 'built/', { e: '3' }), { code: 'BAD_REQUEST', reason: 'not-unique' })
    await restored.stop()
  }
})

await t.test('an undo from the backup sees only records', async t => {
  const good = await revisionNow()
  await db
    .txn()
    .then(op.put('built/a', account('2')), op.put('built/b', account('1')))
    .commit()
  await db.delete('built/c')
  await backedUp()
  t.match(await result(['undo', '', '--prefix', '--at', good, '--from', backupTo]), { restored: 1, kept: 3 })
  t.match(await undoWrites('', good, '--from', backupTo), { code: 0, transactions: 2, keys: 3 })
  t.same(await emailsIn(db, 'built/'), { a: '1', b: '2', c: '3', d: '4' })
})

await t.test('a deleted record whose address is taken stays deleted, and the others return', async t => {
  const { revision } = await db.deleteRange({ prefix: 'built/' })
  await putAccounts(db, 'built/', { e: '2' })
  const err = /^'built\/b' would have the same values .*\n.*1 key is left out because of an index/
  t.match(await result(['undo', 'built/', '--prefix', '--revision', revision, '--yes']), {
    code: 1,
    restored: 3,
    refused: 1,
    err
  })
  t.same(await emailsIn(db, 'built/'), { a: '1', c: '3', d: '4', e: '2' })
})

await t.test('undo --writes keeps only the transactions whose final values are refused', async t => {
  const good = await putAccounts(db, 'undo/', { a: '1', b: '2', c: '3', d: '4', e: '5', f: '6' })
  // The exchange passes through a duplicate, and `c` through an address that a later record takes.
  await putAccounts(db, 'undo/', { a: '2', b: '1', c: 'passing', d: 'x' })
  await declareIndex(db, 'undo/')
  await putAccounts(db, 'undo/', { c: 'y' })
  // These transactions have no key to take back, so they would fit into any batch with the refused one.
  await (await db.namespace('undo/').lock('any')).release()
  const end = await putAccounts(db, 'undo/', { e: 'z', f: 'w' })
  await putAccounts(db, 'undo/', { g: 'passing', h: '5' })
  const kept = {
    length: 1,
    0: { revision: end - 1, reason: 'index', refusal: /^'undo\/e' would have the same values/ }
  }
  t.match(await undoWrites('undo/', good, '--until', end), {
    code: 1,
    transactions: 6,
    internal: 2,
    kept,
    err: /an index refuses/
  })
  t.same(await emailsIn(db, 'undo/'), { a: '1', b: '2', c: '3', d: '4', e: 'z', f: '6', g: 'passing', h: '5' })
  await db.delete('undo/h')
  t.match(await undoWrites('undo/', good, '--until', end), { code: 0, transactions: 1, alreadyUndone: 6 })
})

await t.test('an import moves and exchanges addresses, and names the lines that remain duplicates', async t => {
  await declareIndex(db, 'import/')
  await putAccounts(db, 'import/', { a: '1', b: '2', c: '3', d: '4', e: '5', f: '6', stays: '7' })
  const lines = linesOf('import/', 'a=2 b=3 c=1 twin=7 d=5 e=6 f=8 twice=4 twice=9')
  const err = /^line 4: 'import\/twin' would have the same values .*\n.*1 line is left out because of an index.*\n$/
  t.match(await result(['import'], lines), { code: 1, imported: 8, err })
  t.same(await emailsIn(db, 'import/'), { a: '2', b: '3', c: '1', d: '5', e: '6', f: '8', stays: '7', twice: '9' })
  t.match(await result(['import', '--if-absent'], linesOf('import/', 'a=0 g=2 h=0')), { code: 1, imported: 1, kept: 1 })
  const broken = await run(['import'], `${linesOf('import/', 'i=10 a=3 b=2')}not JSON\n`)
  t.match(broken, { code: 2, err: /continue with --from-line 2/ }, 'a deferred line does not count as imported')
})

await t.test('the limits of an index refuse one record, and divide an undo into pages', async t => {
  const tagged = (length: number): string => JSON.stringify({ tags: Array.from({ length }, (_, at) => at) })
  // Each entry repeats the long key, so that few entries exceed the bytes of one command.
  const keyOf = (at: number): string => `tags/${String(at).padStart(1_000, '0')}`
  await Promise.all(Array.from({ length: 300 }, (_, at) => db.put(keyOf(at), tagged(60))))
  const { revision: good } = await db.put('tags/oversized', tagged(300))
  await db.delete('tags/oversized')
  await db.deleteRange({ prefix: 'tags/' })
  await declareIndex(db, 'tags/', { field: 'tags.[]', unique: false, stepWork: 1 })
  const oversized = { reason: 'index', refusal: /is too large for index/ }
  t.match(await undoWrites('tags/', good), { code: 1, transactions: 0, kept: [{ reason: 'tooLarge' }, oversized] })
  t.match(await undoWrites('tags/', good, '--paged'), { code: 1, transactions: 1, keys: 300, kept: [oversized] })
  const line = JSON.stringify({ key: 'tags/oversized', value: tagged(300) })
  t.match(await result(['import'], line), { code: 1, imported: 0, err: /^line 1: .* is too large for index/ })
})

await t.test('an erasure does not begin while an index is being dropped', async t => {
  await requestDrop(binaryOf(db), (await listIndexes(binaryOf(db))).at(-1)!.id, true)
  t.match(await run(['compact', await revisionNow(), '--physical']), { code: 5, err: /index 4 is dropping/ })
})
