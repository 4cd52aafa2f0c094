// The node of `startStore` in a worker thread: it serves while the application is blocked, and survives its thread.
import { execFileSync, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { Worker } from 'node:worker_threads'
import { type Test, t } from 'tap'
import { freePorts } from '../../../bin/support/cluster/local-cluster.ts'
import {
  type EmbeddedStore,
  type StoreOptions,
  StrettoError,
  startStore,
  UsageError
} from '../../../lib/embedded/embed.ts'
import { awaited, until } from '../../helpers/time/awaited.ts'

const program = fileURLToPath(new URL('../../../bin/stretto.js', import.meta.url))

/** The threads that this thread starts during the test, in their order. */
function recordThreads(t: Test): Worker[] {
  const threads: Worker[] = []
  const record = (worker: Worker): void => void threads.push(worker)
  process.on('worker', record)
  t.teardown(() => process.off('worker', record))
  return threads
}

/** A log that keeps its errors. */
function errorLog(errors: object[]): StoreOptions['log'] {
  return { info: () => {}, warn: () => {}, error: (facts, text) => errors.push({ ...facts, text }) }
}

function singleNode(t: Test): StoreOptions & { readonly valueEncoding?: undefined } {
  return { id: 'n1', listen: '127.0.0.1:0', dataDir: t.testdir({}), ballast: '0', thread: true, timeout: '3m' }
}

t.test('a cluster accepts a write while all of its applications are blocked', async t => {
  const directory = t.testdir({})
  const ports = await freePorts(2)
  const cluster = Object.fromEntries(ports.map((port, at) => [`n${at + 1}`, `127.0.0.1:${port}`]))
  const start = (id: string): Promise<EmbeddedStore> =>
    startStore({ id, cluster, dataDir: join(directory, id), ballast: '0', timeout: '3m' })
  await using first = await start('n1')
  await using second = await start('n2')
  await first.db.put('key', 'before')
  const before = first.status().revision

  execFileSync(process.execPath, [program, 'put', 'key', 'meanwhile', '--endpoints', first.address, '--timeout', '3m'])
  const leader = [first, second].map(store => store.status()).find(({ role }) => role === 'leader')!
  t.ok(leader.revision > before, 'the status is current without a turn of the event loop')
  for (const { db } of [first, second]) t.match(await db.get('key'), { value: 'meanwhile' })
})

t.test('a thread that fails is replaced at the same address, and loses no write', async t => {
  const threads = recordThreads(t)
  const errors: object[] = []
  await using store = await startStore({ ...singleNode(t), log: errorLog(errors) })
  const { address, db } = store
  const leaders: (string | null)[] = []
  await db.put('first', '')
  await until('the node to be ready', () => store.status().ready)
  store.on('leader', id => leaders.push(id))
  const watch = db.watch({ key: 'count', fromRevision: 1 })

  for (const failures of [1, 2]) {
    const counted = Array.from({ length: 200 }, () => db.increment('count'))
    const read = db.get('first', { consistency: 'session' })
    await threads.at(-1)!.terminate()
    await Promise.all(counted)
    t.match(await read, { key: 'first' })
    t.match(await db.get('count'), { value: String(200 * failures) })
  }
  let changes = 0
  for await (const batch of watch) if ((changes += batch.changes.length) >= 400) break
  t.equal(changes, 400, 'a watch continues')
  t.equal(store.address, address)
  t.same(leaders.slice(-4), [null, 'n1', null, 'n1'])
  t.match(errors, [{ event: 'fault', err: StrettoError, text: /^the thread of the node has failed: / }, Object])

  const ended = new Promise(resolve => store.on('ended', resolve))
  await threads.at(-1)!.terminate()
  t.match(await awaited('the end of the node', ended), { message: /^the thread of the node has failed/ })
  t.equal(threads.length, 3, 'the third failure within a minute ends the node')
  t.match(store.status(), { ready: false, phase: 'ended', reasons: [/has failed/] })
  await t.rejects(db.get('count'), { message: /^this node has ended: the thread/ })
})

t.test('a stop during a restart leaves no thread, and frees the directory', async t => {
  const threads = recordThreads(t)
  const options = { ...singleNode(t), startTimeout: 0 }
  const store = await startStore(options)
  await store.db.put('key', 'value')
  await threads[0]!.terminate()
  await until('the next thread', () => threads.length === 2)
  t.match(store.status(), { id: 'n1', ready: false, reasons: ['the thread of the node restarts'] })
  await store.stop()
  t.same(
    threads.map(({ threadId }) => threadId),
    [-1, -1]
  )
  t.match(store.status(), { ready: false, phase: 'ended' })
  await using again = await startStore({ ...options, thread: false })
  t.match(await again.db.get('key'), { value: 'value' })
})

t.test('answers that exceed what the port may hold all arrive', async t => {
  await using store = await startStore(singleNode(t))
  const value = 'x'.repeat(500_000)
  await store.db.put('large', value)
  const reads: Promise<{ readonly value: string } | null>[] = []
  for (let count = 0; count < 40; count++) {
    reads.push(store.db.get('large'))
    // The read is sent, but the event loop gets no turn in which it could receive an answer.
    await Promise.resolve()
    store.status()
  }
  t.ok((await Promise.all(reads)).every(entry => entry?.value === value))
})

t.test('a start fails with the same errors as in the main thread, and leaves no thread', async t => {
  const options = { ...singleNode(t), startTimeout: 0 }
  const other = createServer().listen(0, '127.0.0.1')
  await once(other, 'listening')
  t.teardown(() => other.close())
  const file = join(options.dataDir, 'file')
  writeFileSync(file, '')
  const threads = recordThreads(t)
  const taken = `127.0.0.1:${(other.address() as { readonly port: number }).port}`
  for (const wrong of [{ listen: taken }, { dataDir: file }, { timeout: 'soon' }]) {
    const errorWith = (thread: boolean): Promise<unknown> =>
      startStore({ ...options, ...wrong, thread }).catch((error: UsageError) => {
        return [error.constructor, error.name, error.code, error.message]
      })
    t.same(await errorWith(true), await errorWith(false))
  }
  t.ok(threads.length === 3 && threads.every(({ threadId }) => threadId === -1))
  await t.rejects(startStore({ ...options, thread: 'no' as never }), new UsageError('`thread` must be true or false'))
})

t.test('an exit without stop halts the thread first, and keeps its exit code', async t => {
  const library = new URL('../../../dist/lib/embedded/embed.js', import.meta.url)
  const application = `
    import { startStore } from '${library.href}'
    const store = await startStore(${JSON.stringify(singleNode(t))})
    await store.db.put('key', 'value')
    process.on('exit', () => console.log(store.status().reasons.join()))
    process.exit(7)`
  const { status, stdout } = spawnSync(process.execPath, ['--input-type=module', '--eval', application])
  t.same([status, String(stdout)], [7, 'the thread of the node does not answer\n'])
})

t.test('a stopped node leaves no listener for the exit of the process', async t => {
  const listeners = process.listenerCount('exit')
  const store = await startStore(singleNode(t))
  await store.stop()
  t.equal(process.listenerCount('exit'), listeners)
})
