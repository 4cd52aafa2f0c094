// Real full file systems: puts are refused, deletes work, no process ends, and everything recovers when there is space.
import { existsSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { type Test, t } from 'tap'
import type { StrettoError } from '../../lib/base/errors/errors.ts'
import type { Client } from '../../lib/client/client.ts'
import { Load } from '../helpers/cluster/checked-load.ts'
import { ask, RealCluster, statusOnce } from '../helpers/cluster/real-cluster.ts'
import { mebibyte, SmallDisk } from '../helpers/cluster/small-disk.ts'
import { until } from '../helpers/time/awaited.ts'
import { eventually } from '../helpers/time/real-time.ts'

/**
 * Whether a put was applied although it failed with NO_SPACE. Leadership moves to a node with more free space.
 * The client then repeats a pending put, and the new leader refuses it without knowing whether the first
 * attempt was applied.
 */
async function wasApplied(t: Test, db: Client, error: unknown): Promise<boolean> {
  t.match(error, { code: 'NO_SPACE', retryable: true })
  const { fate, operationId } = error as StrettoError
  return fate === 'unknown' && (await db.resolve(operationId!)) !== 'not-applied'
}

/** Puts large values from a few callers until so many of them have failed; gives the keys that were acknowledged. */
async function putUntil(t: Test, db: Client, name: string, failures: number) {
  const value = 'v'.repeat(50_000)
  const written: string[] = []
  let refused = 0
  const call = async (caller: number): Promise<void> => {
    for (let number = 0; refused < failures; number++) {
      const key = `${name}/${caller}/${number}`
      try {
        await db.put(key, value, { timeout: '20s' })
        written.push(key)
      } catch (error) {
        if (await wasApplied(t, db, error)) written.push(key)
        else refused++
      }
    }
  }
  await Promise.all([1, 2, 3, 4].map(call))
  return { written, value }
}

/** Repeats a put until it is applied. Every error before that must be NO_SPACE. */
async function putAgain(t: Test, db: Client, key: string): Promise<void> {
  await until('a put is accepted again', () =>
    db.put(key, 'again').then(
      () => true,
      (error: unknown) => wasApplied(t, db, error)
    )
  )
}

t.test('on three full disks puts are refused as not applied, and deletes make space', async t => {
  const small = SmallDisk.mount(t, '256m')
  if (small === null) return t.pass('a full disk', { skip: 'this user may not mount a file system' })
  const ids = ['n1', 'n2', 'n3']
  const cluster = await RealCluster.startInProcess(t, {
    dataDirs: Object.fromEntries(ids.map(id => [id, join(small.path, id)]))
  })
  const db = cluster.client()
  await db.put('early', 'kept')
  // Below 64 MiB puts are refused. After the deletes each node still has a log of up to 1 MiB.
  small.fill(72 * mebibyte)
  for (const id of ids) await statusOnce(cluster.address(id), ({ space }) => space === 'low')

  const { written, value } = await putUntil(t, db, 'large', 8)
  t.ok(written.length > 0, `${written.length} puts before the first was refused`)
  t.equal((await db.get('early'))?.value, 'kept')
  t.ok((await ask(cluster.address('n1'), '/readyz')).status === 200, 'it serves on')
  const [, ...rest] = written
  for (const key of rest) t.match(await db.delete(key), { deleted: 1 })
  await putAgain(t, db, 'after the deletes')

  const again = await putUntil(t, db, 'more', 4)
  small.relieve()
  await putAgain(t, db, 'after room was made')
  for (const id of ids) await statusOnce(cluster.address(id), ({ space }) => space === 'ample')
  for (const key of [written[0]!, ...again.written]) t.equal((await db.get(key))?.value, value)
  const kept = await db.count({ prefix: '' })
  t.equal(kept, 1 + 1 + again.written.length + 2, 'nothing that was refused is there')
  t.same(cluster.running, ids, 'and no process has ended')
})

t.test('a follower with a full disk waits for space and catches up, while the others serve', async t => {
  const small = SmallDisk.mount(t, '128m')
  if (small === null) return t.pass('a full disk', { skip: 'this user may not mount a file system' })
  const args = ['--ballast', '4MiB']
  const cluster = await RealCluster.startInProcess(t, { dataDirs: { n3: join(small.path, 'n3') }, args })
  const ballast = join(small.path, 'n3', 'ballast')
  const isWhole = (): boolean => existsSync(ballast) && statSync(ballast).size === 4 * mebibyte
  t.ok(await eventually(isWhole), 'the ballast is there')

  // A leader with a full disk refuses writes until it has passed its leadership on.
  await cluster.client().cluster.transferLeader('n1')
  const load = new Load(cluster.client(), 16)
  await load.more(200)
  small.fill(0)
  t.ok(await eventually(() => !existsSync(ballast)), 'and is given up')
  small.fill(0)
  const full = await statusOnce(cluster.address('n3'), ({ reasons }) => reasons.some(text => text.includes('full')))
  t.match(full, { ready: false })
  // Closing the databases has left a little.
  small.fill(0)
  t.equal((await ask(cluster.address('n3'), '/livez')).status, 200)
  t.match((await ask(cluster.address('n3'), '/readyz')).text, /the disk is full/)
  await load.more(1_000)
  t.same(cluster.running, ['n1', 'n2', 'n3'])

  const node = cluster.node('n3')
  const lines = node.lines.length
  small.relieve()
  await node.line(({ event }) => event === 'open', lines)
  await statusOnce(cluster.address('n3'), ({ ready }) => ready)
  await load.more(200)
  await load.stop()
  t.same(
    load.errors.filter(({ fate }) => fate === 'not-applied'),
    [],
    'with room on two disks nothing is refused'
  )
  await cluster.node('n1').stop()
  t.strictSame(await load.audit(cluster.client()), { lost: 0, miscounted: [] }, 'nothing is missing without n1')
  t.ok(await eventually(isWhole), 'the ballast is back')
})

t.test('a node that starts on a full disk waits for space', async t => {
  const small = SmallDisk.mount(t, '64m')
  if (small === null) return t.pass('a full disk', { skip: 'this user may not mount a file system' })
  const cluster = await RealCluster.startInProcess(t, { size: 1, dataDirs: { n1: join(small.path, 'n1') } })
  await cluster.client().put('key', 'value')
  await cluster.node('n1').stop()
  small.fill(0)
  const node = cluster.start('n1')
  const waiting = await node.line(({ event, msg }) => event === 'waiting' && msg.includes('full'))
  t.match(waiting.msg, /the disk is full: 0 B are free/)
  small.relieve()
  await node.ready()
  t.equal((await cluster.client().get('key'))?.value, 'value')
})
