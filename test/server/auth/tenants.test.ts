// What a node tells one tenant, or a caller without a login, about the other tenants.
import { type Test, t } from 'tap'
import type { Client } from '../../../lib/client/client.ts'
import { createQueue } from '../../../lib/queue/queue.ts'
import { httpPaths } from '../../../lib/server/http/http-access.ts'
import { corruptRow, entryKey } from '../../../lib/storage/rows/row-format.ts'
import { NodeWithUsers } from '../../helpers/cluster/node-with-users.ts'
import { until } from '../../helpers/time/awaited.ts'

const eve = `Basic ${btoa('eve:pass:word')}`
const root = `Basic ${btoa('root:secret')}`

/** Every name that belongs to the other tenant contains `globex`. */
async function addOtherTenant(db: Client, queues: number): Promise<void> {
  await db.auth.addRole('globex-role')
  await db.auth.grantPermission('globex-role', 'readwrite', { prefix: 'globex/' })
  await db.auth.addUser('globex-user', null)
  await db.auth.grantRole('globex-user', 'globex-role')
  await db.auth.createToken('globex-token', { user: 'globex-user' })
  await db.quotas.set('globex/', { maxKeys: 100_000 })
  await db.put('globex/key', 'globex-value', { ttl: '1h' })
  await createQueue(db, 'globex-mail').add({})
  const space = db.namespace('globex/')
  await Promise.all(Array.from({ length: queues }, (_, at) => createQueue(space, `globex-${at}`).add({})))
}

async function start(t: Test, flags: Record<string, string> = {}) {
  const node = await NodeWithUsers.start(t, flags)
  const db = node.client({ user: 'root', password: 'secret' })
  await db.quotas.set('', { maxKeys: 1_000_000 })
  await db.quotas.set('a/', { maxKeys: 100 })
  await createQueue(db.namespace('a/'), 'mail').add({})
  await createQueue(db, 'a/named').add({})
  /** The samples about queues and quotas, without the ages, which change. */
  const scrape = async (authorization?: string): Promise<string[]> => {
    const text = await until('the first count of the queues', async () => {
      const answer = await (await node.get('/metrics', authorization)).text()
      return /^stretto_unlisted_queues /m.test(answer) && answer
    })
    return text.match(/^stretto_(queue_(?!oldest)|quota_|unlisted_|metrics_restricted).*/gm) ?? []
  }
  const tokenWith = async (name: string, ...permission: [kind: 'admin'] | ['read' | 'write', { prefix: string }]) => {
    await db.auth.addRole(name)
    if (permission.length === 1) await db.auth.grantPermission(name, 'admin')
    else await db.auth.grantPermission(name, ...permission)
    await db.auth.addUser(name, null)
    await db.auth.grantRole(name, name)
    return `Bearer ${await db.auth.createToken(name, { user: name })}`
  }
  return { node, db, scrape, tokenWith }
}

const nothing = ['stretto_metrics_restricted 1', 'stretto_unlisted_queues 0']
const named = (samples: readonly string[], name: string): string[] => samples.filter(line => line.startsWith(name))

void t.test('the metrics of a user depend only on the queues and quotas whose keys it may read', async t => {
  const { db, scrape, tokenWith } = await start(t)
  const alone = await scrape(eve)
  t.same(named(alone, 'stretto_queue_waiting').toSorted(), [
    'stretto_queue_waiting_jobs{prefix="",queue="a/named"} 1',
    'stretto_queue_waiting_jobs{prefix="a/",queue="mail"} 1'
  ])
  t.same(named(alone, 'stretto_quota_limit'), ['stretto_quota_limit_keys{prefix="a/"} 100'])
  await addOtherTenant(db, 120)
  const all = await scrape(root)
  t.same(await scrape(eve), alone, 'neither names nor sums of the other tenant')
  t.same(named(all, 'stretto_unlisted'), ['stretto_unlisted_queues 23'])
  t.same(named(all, 'stretto_metrics'), ['stretto_metrics_restricted 0'])
  t.equal(named(all, 'stretto_quota_used_keys').length, 3)
  t.same(await scrape(await tokenWith('admin', 'admin')), all, 'an administrator sees everything')
  t.same(await scrape(await tokenWith('reader', 'read', { prefix: '' })), all, 'so does a reader of all keys')
  t.same(await scrape(await tokenWith('writer', 'write', { prefix: '' })), nothing)
  const part = await tokenWith('part', 'read', { prefix: 'a/\0jobqueue\0mail\0d' })
  t.same(await scrape(part), nothing, 'a part of the keys is not enough')
  const [first, second] = await Promise.all([scrape(eve), scrape(root), scrape(eve)])
  t.same([first, second], [alone, all], 'concurrent scrapes do not mix')
  await db.auth.revokeRole('eve', 'own')
  t.same(await scrape(eve), nothing, 'a revocation applies to the next scrape')
})

void t.test('open metrics show queues and quotas according to the login, if there are users', async t => {
  const { db, scrape } = await start(t, { 'open-metrics': 'true' })
  await addOtherTenant(db, 1)
  t.same(await scrape(), nothing)
  t.same(await scrape('Bearer expired'), nothing, 'an invalid login still gets the other metrics')
  t.equal(named(await scrape(eve), 'stretto_queue_waiting').length, 2)
  const all = await scrape(root)
  t.equal(named(all, 'stretto_queue_waiting').length, 4)
  await db.auth.disable()
  t.same(await scrape(), all, 'without users, everybody sees everything')
})

void t.test('no path, call of etcd or list of the client names anything of another tenant', async t => {
  const { node, db } = await start(t, { 'open-metrics': 'true', 'etcd-api': 'true', slow: '1ms' })
  await addOtherTenant(db, 1)
  const calls = [
    ...['status', 'alarm', 'hash', 'hashkv', 'snapshot'].map(name => `maintenance/${name}`),
    ...['status', 'user/list', 'role/list'].map(name => `auth/${name}`),
    'cluster/member/list',
    'lease/leases'
  ]
  const pathsThatTell = async (authorization?: string): Promise<string[]> => {
    const requests = [
      ...[...Object.keys(httpPaths), '/version', '/health'].map(path => [path, 'GET'] as const),
      ...calls.map(call => [`/v3/${call}`, 'POST'] as const)
    ]
    const telling: string[] = []
    // The files of the console are the same for all clusters, and exist only after a build.
    for (const [path, method] of requests.filter(([each]) => !each.startsWith('/console/'))) {
      if ((await (await node.get(path, authorization, method)).text()).includes('globex')) telling.push(path)
    }
    return telling
  }
  const toRoot = await until('the first count of the queues', async () => {
    const paths = await pathsThatTell(root)
    return paths.includes('/metrics') && paths.includes('/queues') && paths
  })
  t.ok(toRoot.includes('/v3/auth/user/list'), 'this test would notice a name')
  t.same(await pathsThatTell(eve), [])
  t.same(await pathsThatTell(), [])

  const { auth, quotas, leases } = node.client({ user: 'eve', password: 'pass:word' })
  const lists = [auth.status(), auth.tokens(), auth.users(), auth.roles(), quotas.list(), leases.list().next()]
  const answers = await Promise.all(lists.map(list => list.then(JSON.stringify, String)))
  t.notMatch(answers.join(), 'globex')
})

void t.test('the error for a corrupt row, which the health probes can show, does not contain its key', async t => {
  t.equal(corruptRow(entryKey('globex/key')).message, corruptRow(entryKey('a/other')).message)
})
