// `stretto undo --writes`: its output, very large transactions, the continuous backup, and users.
import { join } from 'node:path'
import { t } from 'tap'
import { op } from '../../lib/client/client.ts'
import { tupleKey } from '../../lib/client/values/tuple-key.ts'
import { startStore } from '../../lib/embedded/embed.ts'
import { createQueue } from '../../lib/queue/queue.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { until } from '../helpers/time/awaited.ts'

const directory = t.testdir({ backup: {}, other: {}, empty: '', words: '2 null', listed: '[2]' })
const backupTo = `file://${directory}/backup`
const start = (id: string) =>
  startStore({
    id,
    listen: '127.0.0.1:0',
    dataDir: join(directory, id),
    ephemeral: true,
    logMax: '1GiB',
    backupTo,
    timeout: '1m'
  })
let store = await start('first')

const run = (...args: (string | number)[]) => runCommand([...args.map(String), '--endpoints', store.address])
const undo = (prefix: string, ...args: (string | number)[]) => run('undo', prefix, '--prefix', '--writes', ...args)
const valuesOf = async (prefix: string) => (await store.db.range({ prefix }).toArray()).map(({ value }) => value)

/** Returns a time that the backup can restore, and that is clearly apart from earlier and later writes. */
async function quietTime(): Promise<string> {
  const time = Date.now() + 500
  await until('the backup has passed the time', () => (store.status().backup?.restorableUpTo ?? 0) > time + 500)
  return new Date(time).toISOString()
}

await t.test('the preview shows keys and conflicts, and a conflict gives exit code 1', async t => {
  const { db } = store
  const { revision } = await db.txn().then(op.put('t/1', 'open'), op.put('open/1', '')).commit()
  const closing = [op.put('t/1', 'closed'), op.delete('open/1'), op.put('closed/1', '')]
  await db
    .txn()
    .then(...closing)
    .commit()
  await db.increment('t/last')
  const last = await db.put('t/2', 'bad')
  await db.put('t/2', 'mended')
  t.match(await run('export', 't/', '--at-revision', revision), { code: 0, err: /'t\/2' were created after/ })
  t.match(await run('export', 'open/', '--at-revision', revision), { code: 0, err: /^$/ })
  const span = ['--at', revision, '--until', last.revision]
  const preview = await undo('t/', ...span, '-o', 'table')
  t.match(preview, { code: 0, out: /put +t\/1 +open\n/, err: /key alone.*--all-counters.*nothing was changed/s })
  t.match(preview.out, `keep    revision ${last.revision}: t/2 was changed again at revision ${last.revision + 1}`)
  t.match(preview.out, `t/last may have issued an id that revision ${last.revision + 1} uses`)
  t.match(preview.out, '1 transaction with 3 keys would be taken back')
  t.match(await undo('t/', ...span, '--yes'), { code: 1, out: /"transactions":1,/, err: /1 transaction cannot/ })
  t.same(await valuesOf(''), ['', 'open', 'mended', '1'])
  t.match(await undo('t/', ...span, '--all-counters'), { out: /"transactions":1,/, err: /t\/last goes back/ })
  t.match(await run('undo', 't/last', '--writes', ...span, '--yes'), { code: 0, out: /"transactions":1,/ })
  t.same(await valuesOf(''), ['', 'open', 'mended'])
})

await t.test('the preview has every transaction, and a list chooses among them', async t => {
  const { db } = store
  const { revision } = await db.put('p/0', 'good')
  const numbers = [op.add('n/total'), op.add('ids')]
  for (let id = 0; id < 30; id++)
    await db
      .txn()
      .then(op.put(`p/${id}`, 'bad'), ...numbers)
      .commit()
  const { selected } = JSON.parse((await undo('p/', '--at', revision)).out) as { selected: object[] }
  t.equal(selected.length, 30)
  const changes = [
    { key: 'p/0', old: 'good', new: 'bad' },
    { key: 'n/total', old: null, new: '1' },
    { key: 'ids', old: null, new: '1' }
  ]
  t.strictSame(selected.at(-1), { revision: revision + 1, outcome: 'undone', changes, jobs: [] })
  const command = ['undo', 'p/', '--prefix', '--writes', '--revisions', '-', '--yes', '--endpoints', store.address]
  const listed = (...args: string[]) =>
    runCommand([...command, ...args], { input: `${revision + 3}\n${revision + 1}\n` })
  t.match(await listed('--subtract', 'n'), {
    code: 1,
    err: /n matches no key.*--subtract n\/total if.*--leave n\/total if/s
  })
  for (const out of ['"transactions":2,', '"alreadyUndone":2,'])
    t.match(await listed('--subtract', 'n/', '--leave', 'id*'), { code: 0, out })
  const entries = await db.getMany(['p/0', 'p/1', 'p/2', 'n/total', 'ids'])
  t.same(
    entries.map(entry => entry?.value),
    ['good', 'bad', undefined, '28', '30']
  )
})

await t.test('a tuple key is accepted as it is printed, unless a key has that very name', async t => {
  const key = `u/${tupleKey('room 1', { descending: new Date('2030-01-07') }, 4)}`
  const { revision } = await store.db.put(key, 'bad')
  const [, printed] = /delete +(.*)/.exec((await undo('u/', '--revision', revision, '-o', 'table')).out)!
  t.match(await undo('u/("room 1")', '--revision', revision, '--leave', printed!), { out: /"left":1,.*"tuple":"u/ })
  t.match(await run('undo', printed!, '--writes', '--revision', revision, '--yes'), { code: 0 })
  await store.db.put('u/(1)', 'literal')
  t.match(await run('undo', 'u/(1)', '--revision', (await store.db.delete('u/(1)')).revision, '--yes'), { code: 0 })
  t.same(await valuesOf('u/'), ['literal'])
})

await t.test('the output names jobs, and only one that has not run changes the exit code', async t => {
  const queue = createQueue<number>(store.db.namespace('j/'), 'mail')
  const { revision } = await store.db.read('any')
  await queue.add(1, { id: 'sent' })
  const worker = queue.work(() => {})
  await until('the job is completed', async () => (await queue.get('sent')) === null)
  await worker.stop()
  const sent = 'skip    job sent of queue mail in j/: it has run'
  t.match(await undo('j/', '--at', revision, '--yes', '-o', 'table'), { code: 0, out: sent })
  for (const [id, delay] of Object.entries({ late: 0, early: 3_600_000, again: 0 })) await queue.add(1, { id, delay })
  const span = ['--revision', (await store.db.deleteRange({ prefix: 'j/' })).revision]
  await queue.add(2, { id: 'again' })
  t.match(await undo('j/', ...span, '-o', 'table'), { out: /return +job late .*: overdue\nreturn +job early .* j\/\n/ })
  const { code, out } = await undo('j/', ...span, '--yes')
  t.equal(code, 1)
  t.match(
    out,
    /"id":"late","action":"return","time":\d+,"overdue":true.*"id":"again","action":"skip","reason":"changed"/
  )
})

await t.test('bad input gets one line', async t => {
  for (const [args, code, text] of [
    [['--at', 3, '--until', 2], 2, 'must be later'],
    [['--at', 1, '--until', 'soon'], 2, 'in --until is neither'],
    [['--at', 1, '--until', '2026-01-01'], 2, 'a time in --until requires --from'],
    [['--revision', 2, '--until', 3], 2, '--until requires --at'],
    [['--revision', 2 ** 50], 2, 'does not exist yet'],
    [['--at', 1, '--all-jobs'], 2, 'cannot be used together'],
    [['--at', 1, '--from', `file://${directory}/other`], 2, 'has no backup of cluster'],
    [['--revisions', join(directory, 'empty')], 2, 'is empty'],
    [['--revisions', join(directory, 'words')], 2, "the list has 'null'"],
    [['--revisions', join(directory, 'listed')], 2, 'revision 2 is not among'],
    [['--at', 1, '--subtract', 'n/', '--leave', 'n/*'], 2, 'cannot both name'],
    [['--at', 1, '--leave', ''], 2, 'needs a key'],
    [['--at', 1], 3, 'no such key was changed']
  ] as const)
    t.match(await undo('none/', ...args), { code, err: new RegExp(`^.*${text}.*\n$`) })
  t.match(await run('undo', 'k', '--at', 1, '--all-counters'), { code: 2, err: /requires --writes/ })
  t.match(await run('undo', 'k', '--at', 1, '--until', 2), { code: 2, err: /requires --writes/ })
})

await t.test('the backup supplies times, ttls and conflicts, also across a restore', async t => {
  await store.db.put('b/session', 'session', { ttl: '1h' })
  await store.db.put('b/record', 'good')
  const before = await quietTime()
  const { revision } = await store.db.put('b/session', 'bad')
  for (const key of ['b/record', 'b/x', 'b/y']) await store.db.put(key, 'bad')
  const end = await quietTime()
  await store.db.put('b/x', 'mended before')
  await store.stop()
  store = await start('second')
  await store.db.put('b/y', 'mended after')
  t.match(await undo('b/', '--revision', revision), { code: 1, err: /history no longer has .* add --from/ })
  const fromBackup = () => undo('b/', '--at', before, '--until', end, '--from', backupTo, '--yes')
  t.match(await fromBackup(), { code: 1, out: /"transactions":2,/, err: /has erased since.*2 transactions cannot/s })
  t.same(await valuesOf('b/'), ['good', 'session', 'mended before', 'mended after'])
  const { ttl: ttlMs } = (await store.db.leases.ttl((await store.db.get('b/session'))!.leaseId))!
  t.ok(ttlMs > 3_000_000 && ttlMs < 3_600_000, 'the session ends at its original time')
  await store.stop()
  store = await start('third')
  await store.db.put('b/record', 'bad')
  t.match(await fromBackup(), { out: /"transactions":0,"keys":0,"alreadyUndone":2,/, err: /2 transactions cannot/ })
})

await t.test('a transaction whose undo is too large needs --paged', async t => {
  for (const [prefix, count, bytes] of [
    ['many/', 6_000, 1],
    ['large/', 9, 1_048_576]
  ] as const) {
    const values = Array.from({ length: count }, (_, at) => String(at % 10).repeat(bytes))
    await Promise.all(values.map((value, at) => store.db.put(`${prefix}${10_000 + at}`, value)))
    const { revision } = await store.db.deleteRange({ prefix })
    t.match(await undo(prefix, '--revision', revision, '--yes'), { code: 1, err: /add --paged/ })
    t.same(await valuesOf(prefix), [])
    const out = new RegExp(`"transactions":1,"keys":${count},`)
    t.match(await undo(prefix, '--revision', revision, '--paged', '--yes'), { code: 0, out })
    t.ok((await valuesOf(prefix)).join() === values.join())
  }
})

await t.test('a user who may not read all keys is refused', async t => {
  const { auth } = store.db
  const { revision } = await store.db.txn().then(op.put('own/1', ''), op.put('index/1', '')).commit()
  await auth.addRole('own')
  await auth.grantPermission('own', 'readwrite', { prefix: 'own/' })
  await auth.addRole('operator')
  await auth.grantPermission('operator', 'read', { prefix: '' })
  for (const prefix of ['own/', 'index/']) await auth.grantPermission('operator', 'write', { prefix })
  await run('role', 'grant-permission', 'operator', 'write', 'stretto-undo')
  for (const name of ['root', 'own', 'operator']) {
    await auth.addUser(name, 'secret')
    await auth.grantRole(name, name)
  }
  // The same permission covers the receipt that a full quota requires.
  await store.db.quotas.set('', { maxBytes: 1 })
  await auth.enable()
  const args = ['undo', 'own/1', '--writes', '--revision', String(revision), '--yes']
  const as = (user: string) =>
    runCommand([...args, '--user', user, '--endpoints', `ws://${store.address}`], {
      env: { STRETTO_PASSWORD: 'secret' }
    })
  t.match(await as('own'), { code: 7, err: /permission to read all keys/ })
  t.match(await as('operator'), { code: 0, out: /"keys":2,/ })
})

await store.stop()
