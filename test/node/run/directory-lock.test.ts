// The lock of a data directory outlasts whatever the application does with the files in it.
import { spawnSync } from 'node:child_process'
import { closeSync, openSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Test, t } from 'tap'
import { startStore } from '../../../lib/embedded/embed.ts'
import { withLock } from '../../../lib/offline/directory-lock.ts'
import { NodeProcess } from '../../helpers/cluster/real-cluster.ts'
import { awaited } from '../../helpers/time/awaited.ts'

const skip = process.platform === 'linux' && spawnSync('flock', ['-h']).error === undefined ? false : 'no flock here'
const isFree = (dataDir: string): boolean => spawnSync('flock', ['-n', join(dataDir, 'log'), 'true']).status === 0

async function start(t: Test, dataDir: string) {
  const store = await startStore({ dataDir, listen: '127.0.0.1:0', ballast: '0', thread: false, timeout: '60s' })
  t.teardown(() => store.stop())
  await store.ready()
  return store
}

t.test('a second process is kept out after the application has read the lock file', { skip }, async t => {
  const dataDir = t.testdir({})
  const store = await start(t, dataDir)
  readFileSync(join(dataDir, 'log', 'LOCK'))
  const second = new NodeProcess(['--data-dir', dataDir, '--listen', '127.0.0.1:0', '--ballast', '0'])
  t.teardown(() => second.stop())
  await awaited('the end of the second process', second.ended)
  t.match(second.err, /in use by another process/)
  await store.stop()
  t.ok(isFree(dataDir), 'a node that has stopped holds no lock')
  t.equal(await withLock(dataDir, async () => isFree(dataDir)), false, 'an offline command holds it too')
  t.ok(isFree(dataDir))
})

t.test('the lock needs no thread, which would cost more than the rest of a start', { skip }, async t => {
  const dataDir = t.testdir({ log: {} })
  let threads = 0
  const count = (): number => threads++
  process.on('worker', count)
  t.teardown(() => void process.off('worker', count))
  t.strictSame([await withLock(dataDir, async () => isFree(dataDir)), threads], [false, 0])
})

t.test('a node starts under a lock of the whole directory', { skip }, async t => {
  const dataDir = t.testdir({})
  const descriptor = openSync(dataDir, 'r')
  t.teardown(() => closeSync(descriptor))
  t.equal(spawnSync('flock', ['-n', '3'], { stdio: ['ignore', 'ignore', 'ignore', descriptor] }).status, 0)
  await t.resolves(start(t, dataDir))
})

t.test('a node starts where the program is missing', { skip }, async t => {
  const dataDir = t.testdir({})
  const path = process.env['PATH']
  process.env['PATH'] = dataDir
  await start(t, dataDir).finally(() => (process.env['PATH'] = path))
  t.ok(isFree(dataDir))
})

t.test('the program does not run in a process that may start none', { skip }, async t => {
  const dataDir = t.testdir({ log: {} })
  Object.assign(process, { permission: { has: (scope: string) => scope !== 'child' } })
  const locking = withLock(dataDir, async () => isFree(dataDir))
  t.ok(await locking.finally(() => Reflect.deleteProperty(process, 'permission')))
})
