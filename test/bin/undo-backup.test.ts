// `stretto undo --from` with jobs, without the history, and with users.
import { join } from 'node:path'
import { t } from 'tap'
import { startStore } from '../../lib/embedded/embed.ts'
import { createQueue } from '../../lib/queue/queue.ts'
import { drain } from '../helpers/client/drain-queue.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { until } from '../helpers/time/awaited.ts'

const directory = t.testdir({ backup: {} })
const backupTo = `file://${directory}/backup`
const dataDir = join(directory, 'n1')
const store = await startStore({
  id: 'n1',
  listen: '127.0.0.1:0',
  ballast: '0',
  dataDir,
  backupTo: backupTo,
  timeout: '1m'
})
const { db } = store
const run = (...args: string[]) => runCommand([...args, '--endpoints', store.address])

async function backedUp(revision: number): Promise<void> {
  await until('a status with all writes', () => store.status().revision >= revision)
  const { appliedIndex } = store.status()
  await until('the backup has all writes', () => store.status().backup!.restorableIndex >= Math.max(1, appliedIndex))
}

async function undo(prefix: string, ...args: (string | number)[]): Promise<object> {
  const { code, out, err } = await run('undo', prefix, '--prefix', '--yes', ...args.map(String))
  if (out === '') throw new Error(err)
  return { code, err, ...(JSON.parse(out) as object) }
}

await backedUp(1)

await t.test('without the history, jobs return only on request, and still only once', async t => {
  const queue = createQueue<string>(db.namespace('old/'), 'q')
  await queue.add('job')
  await db.put('old/z', 'deleted on purpose')
  const { revision } = await db.deleteRange({ from: 'old/', to: 'old/z' })
  await db.delete('old/z')
  const last = await db.put('last', '1')
  await backedUp(last.revision)
  await db.cluster.compact(last.revision)
  const fromBackup = (...more: string[]) => undo('old/', '--revision', revision, '--from', backupTo, ...more)
  t.match(await fromBackup(), {
    code: 1,
    restored: 0,
    unclearJobs: 1,
    deletedLater: 1,
    err: /has erased since.*add --all-jobs/s
  })
  t.match(await fromBackup('--all-jobs'), { code: 0, restored: 1 })
  t.same(await drain(queue), ['job'])
  t.match(await fromBackup('--all-jobs'), { code: 0, restored: 0, superseded: 1 })
})

await t.test('a backup of a cluster with users can be read, and a user sees its own queues', async t => {
  await db.auth.addUser('root', 'secret')
  await db.auth.grantRole('root', 'root')
  await db.auth.addUser('ada', 'secret')
  await db.auth.addRole('shop')
  await db.auth.grantPermission('shop', 'read', { prefix: '' })
  await db.auth.grantRole('ada', 'shop')
  await Promise.all([db, db.namespace('shop/')].map(home => createQueue(home, 'mail').add(1)))
  await db.auth.enable()
  const as = (user: string, ...args: string[]) =>
    runCommand([...args, '--user', user, '--endpoints', `ws://${store.address}`, '--timeout', '1m'], {
      env: { STRETTO_PASSWORD: 'secret' }
    })
  await as('root', 'put', 'guarded', '1', '--ttl', '1h')
  const { revision } = JSON.parse((await as('root', 'del', 'guarded')).out) as { readonly revision: number }
  await backedUp(revision)
  const undone = await as('root', 'undo', 'guarded', '--revision', String(revision), '--from', backupTo, '--yes')
  t.match(undone, { code: 0, out: /"restored":1/ })
  t.match(await as('root', 'queue'), { code: 0, out: /"mail".*\n.*"namespace":"shop\/"/ })
  t.match(await as('ada', 'queue'), { code: 0, out: /^.*"mail".*\n$/, err: /queues in namespaces are left out/ })
})

await store.stop()
