// A store without the option `log` prints what needs an action, and nothing else.
import { once } from 'node:events'
import { mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { Worker } from 'node:worker_threads'
import { type Test, t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { type StoreOptions, startStore } from '../../lib/embedded/embed.ts'
import { until } from '../helpers/time/awaited.ts'

function setUp(t: Test) {
  const directory = t.testdir({})
  const bucket = join(directory, 'bucket')
  mkdirSync(bucket)
  const printed: string[] = []
  // On a busy machine a start is slow enough to be reported.
  const isOfWait = /the node is (not )?ready/
  t.capture(process.stderr, 'write', text => isOfWait.test(String(text)) || printed.push(String(text)) > 0)
  const start = async (name: string, options: Partial<StoreOptions>) => {
    const usual = { dataDir: join(directory, name), listen: '127.0.0.1:0', ballast: '0', thread: false, timeout: '1m' }
    const store = await startStore({ ...usual, ...options })
    t.teardown(() => store.stop())
    await store.ready()
    await store.db.increment('starts')
    return store
  }
  return { bucket, backupTo: pathToFileURL(bucket).href, printed, start }
}

t.test('a backup that fails is printed', async t => {
  const { bucket, backupTo, printed, start } = setUp(t)
  const store = await start('data', { backupTo })
  await until('the first full backup', () => Boolean(store.status().backup?.restorableUpTo))
  t.strictSame(printed, [])
  renameSync(bucket, `${bucket}-gone`)
  writeFileSync(bucket, '')
  await store.db.put('a', '1')
  await until('a line about the backup', () => printed.length > 0)
  // An upload, a listing or the removal of old objects may be the first to fail.
  t.match(printed[0], /^startStore: the .*(backup|old objects).*: .*bucket.*\n$/)
})

t.test('a fault from which the node recovers is printed', async t => {
  const { printed, start } = setUp(t)
  const thread = once(process, 'worker')
  const store = await start('data', { thread: true })
  const [worker] = (await thread) as [Worker]
  await worker.terminate()
  await store.db.put('a', '1')
  t.match(printed, [/^startStore: the thread of the node has failed: /])
})

t.test('the first start, a restore and a restart of an ephemeral store print nothing', async t => {
  const { backupTo, printed, start } = setUp(t)
  for (const name of ['first', 'second', 'second']) await (await start(name, { backupTo, ephemeral: true })).stop()
  t.strictSame(printed, [])
})

t.test('an ephemeral node that leaves a running cluster does not print that its last upload has failed', async t => {
  const { bucket, backupTo, printed, start } = setUp(t)
  const [first, listen] = (await freePorts(2)).map(port => `127.0.0.1:${port}`) as [string, string]
  await start('n1', { listen: first, backupTo, ephemeral: true })
  const learner = await start('n2', { id: 'n2', listen, backupTo, ephemeral: true, join: [first], learner: true })
  renameSync(bucket, `${bucket}-gone`)
  // An upload in progress would otherwise create the directory again.
  writeFileSync(bucket, '')
  await learner.stop()
  rmSync(bucket)
  renameSync(`${bucket}-gone`, bucket)
  t.notMatch(printed.join(''), /may be missing the last writes/)
})

t.test('a member that joins, and restarts at another address, prints nothing', async t => {
  const { printed, start } = setUp(t)
  const [first, ...others] = (await freePorts(4)).map(port => `127.0.0.1:${port}`) as [string, ...string[]]
  await start('n1', { listen: first })
  await start('n2', { id: 'n2', listen: others.pop(), join: [first] })
  for (const listen of others) await (await start('n3', { id: 'n3', listen, join: [first] })).stop()
  t.strictSame(printed, [])
})
