// What a closed node with open metrics shows of the application's data to a caller without any proof.
import { type Test, t } from 'tap'
import { freePorts } from '../../../bin/support/cluster/local-cluster.ts'
import type { Client } from '../../../lib/client/client.ts'
import { createCollection } from '../../../lib/collection/collection.ts'
import { type StoreOptions, startStore } from '../../../lib/embedded/embed.ts'
import { createQueue } from '../../../lib/queue/queue.ts'
import { httpPaths } from '../../../lib/server/http/http-access.ts'
import { ask } from '../../helpers/cluster/real-cluster.ts'
import { until } from '../../helpers/time/awaited.ts'

const marker = 'k4f9c2e71'
const contendedKey = `stretto_key_conflicts_per_second{key="api-keys/${marker}"}`

async function start(t: Test, options: Partial<StoreOptions>) {
  const [port] = await freePorts(1)
  const listen = `127.0.0.1:${port}`
  const log = { info: () => {}, warn: () => {}, error: () => {} }
  const terms = { ballast: '0', timeout: '60s', thread: false, log, slow: '1ms', etcdApi: true, openMetrics: true }
  const store = await startStore<string>({ id: 'n1', listen, dataDir: t.testdir({}), ...terms, ...options })
  t.teardown(() => store.stop())
  return { store, db: store.db, listen }
}

/** Causes conflicts on a key with the marker, until the metrics that `scrape` returns name that key. */
async function contend(db: Client, scrape: () => Promise<string>): Promise<void> {
  const key = `api-keys/${marker}`
  await until('the series of the contended key', async () => {
    await Promise.all(
      [1, 2, 3].map(() => db.transact(async tx => tx.put(key, `${marker} ${(await tx.get(key))?.version}`)))
    )
    return (await scrape()).includes(contendedKey)
  })
}

/** Puts the marker into records, jobs, groups and locks, and lets a call on each of them fail. */
async function failWithMarker(t: Test, db: Client): Promise<void> {
  await db.quotas.set('limited/', { maxKeys: 1 })
  await db.put(`limited/${marker}`, marker)
  await t.rejects(db.put(`limited/${marker}/2`, marker), { code: 'QUOTA_EXCEEDED' })
  await t.rejects(db.increment(`limited/${marker}`))

  const users = createCollection(db, 'users/', 'json', { unique: { email: ['email'] } })
  await users.put(marker, { email: marker })
  await t.rejects(users.put(`${marker}-2`, { email: marker }))

  const queue = createQueue(db, 'mail')
  await queue.add({ to: marker }, { id: marker, group: marker })
  const worker = queue.work(() => Promise.reject(new Error(marker)), { attempts: 1, onError: () => {} })
  await until('the dead job', async () => (await queue.get(marker))?.state === 'dead')
  await worker.stop()

  await db.lock(marker)
  await t.rejects(db.lock(marker, { signal: AbortSignal.timeout(20) }))
}

/** The paths whose answer contains the marker. */
async function pathsWithMarker(address: string, headers: Record<string, string> = {}): Promise<string[]> {
  // The files of the console are the same for all clusters, and exist only after a build.
  const pages = [...Object.keys(httpPaths), '/version', '/health', '/v1/kv/?prefix'].filter(
    path => !path.startsWith('/console/')
  )
  const calls = ['maintenance/status', 'maintenance/alarm', 'auth/status', 'cluster/member/list', 'lease/leases']
  const found: string[] = []
  for (const path of [...pages, ...calls.map(call => `/v3/${call}`)]) {
    const answer = await ask(address, path, { method: pages.includes(path) ? 'GET' : 'POST', headers })
    if (JSON.stringify(answer).includes(marker)) found.push(path)
  }
  return found
}

void t.test('no answer to a request without proof contains a key, a value, a job, a group or a lock', async t => {
  const { store, db, listen } = await start(t, { peerSecret: 'the secret of this cluster', requireAuth: true })
  await db.auth.addUser('root', null)
  await db.auth.grantRole('root', 'root')
  const token = await db.auth.createToken('monitoring', { user: 'root' })
  const headers = { authorization: `Bearer ${token}` }
  await failWithMarker(t, db)

  const open = await until('the first count of the queues', async () => {
    const { text } = await ask(listen, '/metrics')
    return text.includes('stretto_queue_dead_jobs{prefix="",queue="mail"} 1') && text
  })
  t.match(open, /^stretto_quota_used_keys\{prefix="limited\/"\} 1$/m)
  t.match(open, /^stretto_index_entries\{index="\d+",prefix="users\/"\} 1$/m)
  t.match(open, /^stretto_metrics_restricted 0$/m, 'the alert about hidden queues does not fire')

  for (const users of ['disabled', 'enabled']) {
    if (users === 'enabled') {
      store.setToken(token)
      await db.auth.enable()
    }
    await contend(db, async () => (await ask(listen, '/metrics', { headers })).text)
    t.strictSame(await pathsWithMarker(listen), [], `with users ${users}`)
    t.ok((await pathsWithMarker(listen, headers)).includes('/hot'), 'this test would notice the marker')
    const invalid = await ask(listen, '/metrics', { headers: { authorization: 'Bearer expired' } })
    t.strictSame([invalid.status, invalid.text.includes(marker)], [200, false], 'an invalid login is no proof')
  }
})

void t.test('a node that requires no proof names its contended keys', async t => {
  const { db, listen } = await start(t, {})
  await t.resolves(contend(db, async () => (await ask(listen, '/metrics')).text))
})
