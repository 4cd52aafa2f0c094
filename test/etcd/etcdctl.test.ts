// etcdctl, unchanged, against a node: the commands that operators and scripts use.
import { execFile, spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { promisify } from 'node:util'
import { t } from 'tap'
import { readBackup } from '../../lib/offline/backup-file.ts'
import { startEtcdNode } from './etcd-node.ts'

const program = '/usr/bin/etcdctl'
const run = promisify(execFile)

t.test('etcdctl works', { skip: existsSync(program) ? false : 'no etcdctl here' }, async t => {
  const { store } = await startEtcdNode(t)
  // A busy machine takes longer than the 5 s that etcdctl waits.
  const patience = { ETCDCTL_COMMAND_TIMEOUT: '50s', ETCDCTL_DIAL_TIMEOUT: '20s' }
  const env = { ...process.env, ...patience, ETCDCTL_API: '3', ETCDCTL_ENDPOINTS: store.address }
  const etcdctl = async (...words: readonly string[]): Promise<string> => {
    return (await run(program, words, { env, timeout: 50_000 })).stdout.trim()
  }

  await t.test('keys, transactions and compaction', async t => {
    t.equal(await etcdctl('put', 'a', '1'), 'OK')
    t.equal(await etcdctl('put', 'a', '2', '--prev-kv'), 'OK\na\n1')
    t.equal(await etcdctl('get', '--prefix', '', '--keys-only'), 'a')
    t.equal(await etcdctl('get', 'a', '--print-value-only'), '2')
    t.equal(await etcdctl('del', 'a'), '1')
    t.match(await etcdctl('compaction', '2'), 'compacted revision 2')
  })

  await t.test('a watch in a process of its own', async t => {
    const child = spawn(program, ['watch', 'w', '--prefix', `--rev=${store.status().revision + 1}`], { env })
    t.teardown(() => child.kill())
    const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
    await store.db.put('w/1', 'x')
    await store.db.delete('w/1')
    const seen: unknown[] = []
    while (seen.length < 5) seen.push((await lines.next()).value)
    t.strictSame(seen, ['PUT', 'w/1', 'x', 'DELETE', 'w/1'])
  })

  await t.test('leases, locks and elections', async t => {
    const lease = /lease (\w+) granted/.exec(await etcdctl('lease', 'grant', '60'))![1]!
    await etcdctl('put', 'l', '1', `--lease=${lease}`)
    t.match(await etcdctl('lease', 'timetolive', lease, '--keys'), 'attached keys([l])')
    t.match(await etcdctl('lease', 'revoke', lease), 'revoked')
    t.equal(await etcdctl('get', 'l'), '')
    t.equal(await etcdctl('lock', 'job', 'echo', 'held'), 'held')
  })

  await t.test('the state of the cluster', async t => {
    t.match(await etcdctl('member', 'list'), 'started, n1')
    t.match(await etcdctl('endpoint', 'status'), '3.5')
    t.match(await etcdctl('endpoint', 'hashkv'), /, \d+$/)
    t.equal(await etcdctl('alarm', 'list'), '')
    t.match(await etcdctl('defrag'), 'Finished')
    const healthy = await run(program, ['endpoint', 'health'], { env })
    t.match(healthy.stdout + healthy.stderr, 'is healthy')
  })

  await t.test('a snapshot is a backup that `stretto snapshot` restores', async t => {
    const file = join(t.testdir(), 'snapshot')
    await etcdctl('snapshot', 'save', file)
    t.equal((await readBackup(file)).header.clusterId, store.status().clusterId)
  })

  await t.test('users, from the first to the last', async t => {
    await etcdctl('user', 'add', 'ada:lovelace')
    await etcdctl('role', 'add', 'engineer')
    await etcdctl('role', 'grant-permission', 'engineer', 'readwrite', 'a', '--prefix')
    t.match(await etcdctl('role', 'get', 'engineer'), 'prefix a')
    await etcdctl('user', 'grant-role', 'ada', 'engineer')
    await etcdctl('user', 'add', 'root:secret')
    t.match(await etcdctl('auth', 'enable'), 'Authentication Enabled')
    await t.rejects(etcdctl('get', 'a'), { message: /user name is empty/ })
    t.equal(await etcdctl('--user', 'ada:lovelace', 'put', 'a', 'x'), 'OK')
    await t.rejects(etcdctl('--user', 'ada:lovelace', 'put', 'b', 'x'), { message: /permission denied/ })
    await t.rejects(etcdctl('--user', 'ada:wrong', 'get', 'a'), { message: /authentication failed/ })
    t.match(await etcdctl('--user', 'root:secret', 'auth', 'disable'), 'Authentication Disabled')
  })
})
