// A user with a role on `a/` tries every call, command, HTTP path and etcd call on `b/`. The lists come from the
// program, so that new calls fail here until they have an example.
import { fail } from 'node:assert'
import { join } from 'node:path'
import { type Test, t } from 'tap'
import { commands } from '../../../bin/commands.ts'
import { runProgram } from '../../../bin/program.ts'
import { type Client, cmp, op } from '../../../lib/client/client.ts'
import { callOfPath } from '../../../lib/etcd/ports/json-paths.ts'
import { createQueue } from '../../../lib/queue/queue.ts'
import { readCompactedEvents } from '../../../lib/server/http/etcd-compacted-events.ts'
import { httpPaths } from '../../../lib/server/http/http-access.ts'
import { kvPath } from '../../../lib/server/http/kv-http.ts'
import { NodeWithUsers } from '../../helpers/cluster/node-with-users.ts'
import { ask } from '../../helpers/cluster/real-cluster.ts'

const harness = await NodeWithUsers.start(t, { 'etcd-api': 'true' })
const root = harness.client({ user: 'root', password: 'secret' })
const eve = harness.client({ user: 'eve', password: 'pass:word' })
const { revision } = await root.put('b/x', 'secret')
const lease = await root.lease({ ttl: '1h' })
await root.put('b/leased', 'secret', { lease })
const held = await root.lock('b/job', { ttl: '1h' })

const login = `Basic ${Buffer.from('eve:pass:word').toString('base64')}`
const etcd = async (path: string, body: object): Promise<string> => {
  const request = { method: 'POST', headers: { authorization: login }, body: JSON.stringify(body) }
  return (await ask(harness.address, `/v3/${path}`, request)).text
}
const { members } = JSON.parse(await etcd('cluster/member/list', {})) as { readonly members: [{ readonly ID: string }] }
t.teardown(() => held.release())

/** The end of each test: nothing of others has changed. */
async function leavesAll(t: Test): Promise<void> {
  const entries = []
  for await (const { key, value } of root.range({ prefix: 'b/' })) entries.push(`${key}: ${value}`)
  t.same(entries, ['b/leased: secret', 'b/x: secret'])
  t.equal(held.signal.aborted, false)
}

type Db = Client
type Call = (db: Db) => unknown

const all = { prefix: 'b/' }
const permits = 1
const ttl = '10s'

/** Neither reads nor writes anything: the cluster it belongs to, its end, and the outcome of an own write. */
type Harmless =
  | 'joinTransaction'
  | 'internals'
  | 'clusterId'
  | 'ready'
  | 'close'
  | 'resolve'
  | 'lease'
  | 'cluster'
  | 'auth'
  | typeof Symbol.asyncDispose

/** The compiler asks for an example of each new call. `cluster` and `auth` have a test of their own. */
const calls: Readonly<Record<Exclude<keyof Db, Harmless>, readonly Call[]>> = {
  put: [
    db => db.put('b/x', '1'),
    db => db.put('a/x', '1', { lease }),
    db => db.put('a/x', '1', { fencing: held }),
    db => db.put('b/x', '1', { ttl })
  ],
  delete: [db => db.delete('b/x')],
  quotas: [db => db.quotas.set('b/', { maxKeys: 0 }), db => db.quotas.delete('b/'), db => db.quotas.list()],
  increment: [db => db.increment('b/x'), db => db.increment('b/new', 1, { ttl })],
  page: [db => db.page({ ...all, limit: 1 })],
  min: [db => db.min('b/x', 1)],
  max: [db => db.max('b/x', 1)],
  append: [db => db.append('b/x', '1')],
  deleteRange: [db => db.deleteRange(all), db => db.deleteRange(all, { atomic: false })],
  update: [db => db.update('b/x', () => '1'), db => db.update('b/x', () => '1', { ttl })],
  touch: [db => db.touch('b/x', { ttl })],
  leases: [
    db => db.leases.revoke(lease),
    db => db.leases.renew(lease),
    db => db.leases.ttl(lease, { keys: true }),
    db => db.leases.list().next()
  ],
  get: [
    db => db.get('b/x'),
    db => db.get('b/x', { atRevision: revision }),
    db => db.get('b/x', { consistency: 'stale' })
  ],
  history: [db => db.history('b/x').next()],
  read: [db => db.read('b/x')],
  getMany: [db => db.getMany(['a/x', 'b/x'])],
  count: [db => db.count(all), db => db.count({ from: 'a/' })],
  range: [db => db.range(all).next(), db => db.range({ ...all, keysOnly: true }).next(), db => db.range().next()],
  mirror: [db => db.mirror(all)],
  watch: [db => db.watch(all).next(), db => db.watch({ key: 'b/x' }).next(), db => db.watch().next()],
  txn: [
    db => db.txn().then(op.put('b/x', '1')).commit(),
    db => db.txn().then(op.get('a/x')).else(op.get('b/x')).commit(),
    db => db.txn().if(cmp('b/x').value.eq('secret')).commit(),
    db =>
      db
        .txn()
        .then(op.txn({ else: [op.delete('b/x')] }))
        .commit()
  ],
  transact: [db => db.transact(tx => tx.get('b/x')), db => db.transact(tx => tx.put('b/x', '1'))],
  lock: [db => db.lock('b/job', { ttl })],
  holders: [db => db.holders('lock', 'b/job')],
  withLock: [db => db.withLock('b/job', () => {}, { ttl })],
  semaphore: [db => db.semaphore('b/job', permits).acquire({ ttl })],
  election: [
    db => db.election('b/job').campaign('eve', { ttl }),
    db => db.election('b/job').leader(),
    db => db.election('b/job').observe().next()
  ],
  sub: [db => db.sub('b/', 'json').get('x')],
  namespace: [db => db.namespace('b/').get('x'), db => db.namespace('b/').put('x', '1')]
}

t.test('calls of the client', async t => {
  for (const [name, examples] of Object.entries(calls)) {
    for (const [at, call] of examples.entries()) {
      await t.rejects((async () => await call(eve))(), { code: 'PERMISSION_DENIED' }, `${name}, example ${at + 1}`)
    }
  }
  await leavesAll(t)
})

const directory = t.testdir({
  entries: '{"key":"b/x","value":"1"}\n',
  txn: '{"then":[{"put":"b/x","value":"1"}]}\n'
})

/** Command lines on keys of others, or on the cluster; null for a command that sends no request with a login. */
const lines: Readonly<Record<string, readonly string[] | null>> = {
  start: null,
  // Where there are users, there is a cluster already.
  init: null,
  cluster: null,
  certs: null,
  demo: null,
  put: ['b/x 1', `a/x 1 --lease ${lease.id}`],
  get: ['b/x', 'b/ --prefix', 'b/x --consistency stale'],
  del: ['b/x', 'b/ --prefix'],
  ls: ['b/'],
  edit: ['b/x'],
  history: ['b/x'],
  undo: ['b/x --revision 3', 'b/ --prefix --revision 3 --yes'],
  export: ['b/', ''],
  import: [join(directory, 'entries')],
  incr: ['b/x'],
  txn: [join(directory, 'txn')],
  lease: ['list', `revoke ${lease.id}`, `ttl ${lease.id} --keys`],
  watch: ['b/x', 'b/ --prefix'],
  lock: ['b/job -- true'],
  elect: ['b/job eve', 'b/job'],
  compact: ['1'],
  // They refuse the key-value store, which test/bin/machine.test.ts checks.
  call: null,
  query: null,
  machine: null,
  // Needs a login only.
  status: null,
  'wait-ready': null,
  inspect: null,
  repair: null,
  recover: null,
  snapshot: [`save ${join(directory, 'backup')}`],
  members: ['add n2 127.0.0.1:1', 'remove n1', 'promote n1', 'replace n1'],
  plan: ['members remove n1'],
  'transfer-leader': [''],
  upgrade: [''],
  user: [
    'list',
    'get root',
    'add bob --no-password',
    'delete root',
    'passwd root --no-password',
    'grant-role eve root'
  ],
  role: ['list', 'get root', 'add more', 'delete own', 'grant-permission own read b/ --prefix'],
  token: ['create ci root', 'revoke ci'],
  auth: ['disable'],
  queue: ['list', 'list b/mail', 'dead b/mail', 'retry b/mail 1', 'remove mail 1 --namespace b/'],
  // It does not find the indexes of others, which test/bin/indexes.test.ts checks.
  index: null,
  quota: ['set b/ --max-keys 0', 'list', 'delete b/'],
  // Counts refusals as errors of its result.
  bench: null,
  'bench-process': null,
  'check-history': null,
  sim: null,
  completion: null
}

t.test('commands', async t => {
  const login = {
    STRETTO_USER: 'eve',
    STRETTO_PASSWORD: 'pass:word',
    STRETTO_ENDPOINTS: harness.address,
    EDITOR: 'false'
  }
  Object.assign(process.env, login)
  t.teardown(() => {
    for (const name of Object.keys(login)) delete process.env[name]
  })
  t.same(
    commands.map(({ name }) => name).filter(name => !Object.hasOwn(lines, name)),
    [],
    'each command has an example'
  )
  for (const [name, examples] of Object.entries(lines)) {
    for (const line of examples ?? []) {
      let err = ''
      const streams = { out: () => {}, err: (text: string) => void (err += text) }
      const args = [name, ...line.split(' ').filter(word => word !== '')]
      t.not(await runProgram(args, streams), 0, args.join(' '))
      t.match(err, /^stretto [\w-]+: .*user 'eve' (may not|needs a role)[^\n]*\n$/, args.join(' '))
    }
  }
  await leavesAll(t)
})

t.test('a job queue needs the permission for a key with its name', async t => {
  await t.rejects(createQueue(eve, 'b/mail').add(1), { code: 'PERMISSION_DENIED' })
  const own = createQueue(eve, 'a/mail')
  await own.add(1, { id: 'one' })
  await new Promise((resolve, onError) => {
    const worker = own.work(() => resolve(worker.stop()), { onError })
  })
  t.equal(await own.get('one'), null)
})

t.test('paths of plain HTTP', async t => {
  const status = async (...request: Parameters<typeof harness.get>): Promise<number> =>
    (await harness.get(...request)).status
  const refusalOf = async (...request: Parameters<typeof harness.get>): Promise<number | null> => {
    const found = await status(...request)
    return found === 401 || found === 403 ? found : null
  }
  /** Without a login, and with that of eve. */
  const expected = {
    nothing: [null, null],
    admission: [null, null],
    login: [401, null],
    administration: [401, 403]
  } as const
  for (const [path, need] of Object.entries(httpPaths)) {
    t.same([await refusalOf(path), await refusalOf(path, login)], expected[need], path)
  }
  for (const method of ['GET', 'HEAD', 'PUT', 'DELETE']) {
    t.equal(await status(`${kvPath}b/x`, undefined, method), 401, method)
    t.equal(await status(`${kvPath}b/x`, login, method), 403, method)
  }
  await leavesAll(t)
})

const base64 = (text: string): string => Buffer.from(text).toString('base64')
const [key, end, name] = ['b/x', 'b0', 'b/job'].map(base64) as [string, string, string]
const leader = { name, key: base64(String(held.key)), rev: held.fencingToken, lease: lease.id }
const node = { ID: members[0].ID }

/** Bodies of calls of etcd's API; null for a call that concerns neither keys of others nor the cluster. */
const bodies: Readonly<Record<string, object | null>> = {
  'Watch/Watch': { create_request: { key } },
  'KV/Range': { key, range_end: end },
  'KV/Put': { key, value: key },
  'KV/DeleteRange': { key },
  'KV/Txn': { success: [{ request_put: { key, value: key } }] },
  'KV/Compact': { revision: 1 },
  'Lease/LeaseGrant': null,
  'Lease/LeaseRevoke': { ID: lease.id },
  'Lease/LeaseKeepAlive': { ID: lease.id },
  'Lease/LeaseTimeToLive': { ID: lease.id, keys: true },
  'Lease/LeaseLeases': {},
  'Maintenance/Status': null,
  'Maintenance/Alarm': null,
  'Maintenance/Defragment': null,
  'Maintenance/HashKV': {},
  'Maintenance/Snapshot': {},
  'Maintenance/MoveLeader': { targetID: node.ID },
  'Maintenance/Downgrade': null,
  // These two look first for a node that asks to join, and for a learner.
  'Cluster/MemberAdd': null,
  'Cluster/MemberPromote': null,
  'Cluster/MemberRemove': node,
  'Cluster/MemberUpdate': null,
  'Cluster/MemberList': null,
  'Auth/AuthEnable': {},
  'Auth/AuthDisable': {},
  'Auth/AuthStatus': null,
  'Auth/Authenticate': null,
  'Auth/UserAdd': { name: 'bob', options: { no_password: true } },
  'Auth/UserGet': { name: 'root' },
  'Auth/UserList': {},
  'Auth/UserDelete': { name: 'root' },
  'Auth/UserChangePassword': { name: 'root', password: 'x' },
  'Auth/UserGrantRole': { user: 'eve', role: 'root' },
  'Auth/UserRevokeRole': { name: 'root', role: 'root' },
  'Auth/RoleAdd': { name: 'more' },
  'Auth/RoleGet': { role: 'root' },
  'Auth/RoleList': {},
  'Auth/RoleDelete': { role: 'own' },
  'Auth/RoleGrantPermission': { name: 'own', perm: { permType: 'READ', key, range_end: end } },
  'Auth/RoleRevokePermission': { role: 'own', key: base64('a/'), range_end: base64('a0') },
  'Lock/Lock': { name },
  'Lock/Unlock': { key: leader.key },
  'Election/Campaign': { name, value: key },
  'Election/Proclaim': { leader, value: key },
  'Election/Leader': { name },
  'Election/Observe': { name },
  'Election/Resign': { leader }
}

t.test("calls of etcd's API", async t => {
  for (const [path, call] of callOfPath) {
    const body = bodies[call]
    t.not(body, undefined, `${call} has an example`)
    if (body != null) t.match(await etcd(path, body), /permission denied/, path)
  }
  await leavesAll(t)
})

t.test('the events of the compaction revision, which are read without the client, need the permission too', async t => {
  const machine = { changes: () => fail('the changes were read') }
  const bounds = { from: Buffer.from('a/'), to: Buffer.from('b0') }
  await t.rejects(readCompactedEvents(machine, eve, revision, bounds), { code: 'PERMISSION_DENIED' })
})
