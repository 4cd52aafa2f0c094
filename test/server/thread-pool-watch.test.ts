// A node names Node's thread pool when its writes wait for it, and does not blame it for a slow disk.
import { execFileSync } from 'node:child_process'
import { closeSync, constants, openSync, promises } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { startStore } from '../../lib/embedded/embed.ts'
import { silentLog } from '../../lib/node/run/log.ts'
import { ThreadPoolWatch } from '../../lib/server/thread-pool-watch.ts'
import { until } from '../helpers/time/awaited.ts'

const options = { skip: process.platform === 'win32' && 'it needs a named pipe' }

t.test('a full pool is named, also by a node in a worker thread', options, async t => {
  const directory = t.testdir({})
  const pipe = join(directory, 'pipe')
  execFileSync('mkfifo', [pipe])
  const warnings: string[] = []
  const log = { ...silentLog, warn: (_: object, text: string) => warnings.push(text) }
  const identity = { id: 'n1', listen: '127.0.0.1:0', dataDir: join(directory, 'n1'), ballast: '0' }
  await using store = await startStore({ ...identity, log, thread: true, timeout: '3m' })
  await store.db.put('key', 'before')

  // Each of these occupies a thread of the pool until the pipe has a writer, and uses no CPU.
  const readers = Array.from({ length: Number(process.env['UV_THREADPOOL_SIZE'] ?? 4) }, () => promises.open(pipe, 'r'))
  const written = store.db.put('key', 'meanwhile')
  try {
    await until('the warning', () => warnings.some(text => /thread pool.+UV_THREADPOOL_SIZE/.test(text)))
  } finally {
    const writer = openSync(pipe, constants.O_RDWR)
    for (const reader of readers) await (await reader).close()
    closeSync(writer)
  }
  t.match(await written, { revision: Number })
})

t.test('a slow write with a free pool causes no warning', async t => {
  let timers = 0
  const after = (): (() => void) => {
    timers++
    return () => timers--
  }
  const watch = new ThreadPoolWatch({ now: () => 0, after, defer: () => {} }, silentLog)
  watch.check(10)
  t.equal(timers, 0, 'a quick write starts no probe')
  watch.check(5_000)
  watch.check(5_200)
  t.equal(timers, 1, 'one probe runs at a time')
  await until('the probe to cancel the warning', () => timers === 0)
})
