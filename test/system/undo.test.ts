// `stretto undo` puts deleted keys back, from the history and from the continuous backup.
import { join } from 'node:path'
import { t } from 'tap'
import { startStore } from '../../lib/embedded/embed.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { until } from '../helpers/time/awaited.ts'

t.test('the keys of a wrong deletion come back, with their leases and ttls', async t => {
  const directory = t.testdir({ backup: {} })
  const backupTo = `file://${directory}/backup`
  const store = await startStore({
    id: 'n1',
    listen: '127.0.0.1:0',
    ballast: '0',
    dataDir: join(directory, 'n1'),
    backupTo
  })
  t.teardown(() => store.stop())
  const { db } = store
  const backedUp = async (): Promise<void> => {
    const { appliedIndex } = store.status()
    await until('the backup has all writes', () => store.status().backup!.restorableIndex >= Math.max(1, appliedIndex))
  }
  await backedUp()
  const lease = await db.lease({ ttl: '1h' })
  await Promise.all(Array.from({ length: 600 }, (_, number) => db.put(`tmp/plain/${number}`, `${number}`)))
  await db.put('tmp/leased', 'a', { lease })
  await db.put('tmp/session', 'b', { ttl: '2h' })
  await db.put('tmp/written-again', 'old')
  await db.put('other', 'c')
  const { revision } = await db.deleteRange({ prefix: '' })
  await db.put('tmp/written-again', 'new')
  const undo = (...args: string[]) => runCommand(['undo', 'tmp/', '--prefix', '--endpoints', store.address, ...args])
  const at = ['--revision', String(revision)]

  const preview = await undo(...at, '-o', 'table')
  t.match(preview, {
    code: 0,
    out: /^and 581 more\n601 keys of revision \d+ would be put back; 1 exist/m,
    err: /add --yes/
  })
  t.equal(await db.count(), 1, 'a preview writes nothing')

  const fromHistory = await undo(...at, '--yes')
  t.match(fromHistory, { code: 1, err: /1 keys are left out, since the history does not have their ttl/ })
  t.match(JSON.parse(fromHistory.out), { written: true, restored: 601, kept: 1, unknownTtl: 1 })
  t.match(await db.getMany(['tmp/plain/599', 'tmp/leased', 'tmp/written-again']), [
    { value: '599', leaseId: 0 },
    { value: 'a', leaseId: lease.id },
    { value: 'new' }
  ])
  t.strictSame(await db.getMany(['tmp/session', 'other']), [null, null])

  await runCommand(['compact', String((await db.put('last', '1')).revision), '--endpoints', store.address])
  t.match(await undo(...at), { code: 1, err: /add --from/ })
  await backedUp()
  const fromBackup = await undo(...at, '--from', backupTo, '--yes')
  t.match(fromBackup, { code: 0, err: /^warning: only the backup has .*\n$/ })
  t.match(JSON.parse(fromBackup.out), { restored: 1, kept: 602, unknownTtl: 0 })
  const { ttl } = (await db.leases.ttl((await db.get('tmp/session'))!.leaseId))!
  t.ok(ttl > 6_600_000 && ttl < 7_200_000, `the key has the rest of its two hours: ${ttl} ms`)

  t.match(await undo('--at', '2026-01-01T00:00Z'), { code: 2, err: /requires --from/ })
  t.match(await undo(), { code: 2, err: /either --revision or --at/ })
  const none = await runCommand([
    'undo',
    'absent',
    '--at',
    String(store.status().revision),
    '--endpoints',
    store.address
  ])
  t.match(none, { code: 3, err: /no such key existed/ })
})
