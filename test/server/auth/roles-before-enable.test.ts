// A login has the permissions of its user's roles also while users are disabled, at each way into a node.
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { get } from 'node:https'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { type Test, t } from 'tap'
import { WebSocket } from 'ws'
import { freePorts } from '../../../bin/support/cluster/local-cluster.ts'
import { type Client, type ClientOptions, connect } from '../../../lib/client/client.ts'
import { loadAccess } from '../../../lib/console/session/access.ts'
import { type StoreOptions, startStore } from '../../../lib/embedded/embed.ts'
import { ask } from '../../helpers/cluster/real-cluster.ts'
import { until } from '../../helpers/time/awaited.ts'
import { TestAuthority } from '../../helpers/tls/certificates.ts'

const peerSecret = 'the secret of this cluster'
const denied = 'PERMISSION_DENIED'
const base64 = (text: string): string => Buffer.from(text).toString('base64')

const outcomeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => 'allowed',
    (error: { code: string }) => error.code
  )

/** Starts nodes whose user `page` may read and write `config/`. Clients use a follower if there is one. */
async function clusterOf(t: Test, more: Partial<StoreOptions>, size = 1) {
  const directory = t.testdir({})
  const cluster = Object.fromEntries((await freePorts(size)).map((port, at) => [`n${at}`, `127.0.0.1:${port}`]))
  const audited: object[] = []
  const keep = (facts: { event?: string }): void => void (facts.event === 'audit' && audited.push(facts))
  const terms = { cluster, ballast: '0', timeout: '60s', thread: false, log: { info: keep, warn: keep, error: keep } }
  const stores = await Promise.all(
    Object.keys(cluster).map(id => startStore({ id, dataDir: join(directory, id), etcdApi: true, ...terms, ...more }))
  )
  t.teardown(() => Promise.all(stores.map(store => store.stop())))
  const { db } = stores[0]!
  await db.auth.addRole('page')
  await db.auth.grantPermission('page', 'readwrite', { prefix: 'config/' })
  await db.auth.addUser('page', 'a password')
  await db.auth.grantRole('page', 'page')
  const token = await db.auth.createToken('page', { user: 'page' })
  const store = stores.find(each => each.status().role !== 'leader') ?? stores[0]!
  const client = (options: ClientOptions) => {
    const connected = connect<string>(store.address, { timeout: '60s', ...options })
    t.teardown(() => connected.close())
    return connected
  }
  // An open node ignores a token that it does not know yet.
  const page = client({ token, tls: more.tls })
  await until('the token counts', async () => (await page.auth.status()).user === 'page')
  return { db, stores, address: store.address, token, client, audited }
}

for (const [kind, options, size] of [
  ['closed nodes', { peerSecret, requireAuth: true }, 3],
  ['an open node', {}, 1]
] as const) {
  t.test(`at ${kind}, roles limit a login alike before users are enabled, then, and afterwards`, async t => {
    const { db, address, token, client, audited } = await clusterOf(t, options, size)
    const page = client({ token })
    const statusOf = async (path: string, method = 'GET', body = '', authorization = `Bearer ${token}`) =>
      (await ask(address, path, { method, headers: { authorization }, ...(body && { body }) })).status
    const etcd = (path: string, body: object) => statusOf(`/v3/${path}`, 'POST', JSON.stringify(body), token)
    const check = async (when: string): Promise<void> => {
      const batch = [page.put('config/a', '1'), page.put('cards/a', '1'), page.get('config/a')]
      t.strictSame(await Promise.all(batch.map(outcomeOf)), ['allowed', denied, 'allowed'], when)
      const calls = {
        get: page.get('cards/a'),
        password: client({ user: 'page', password: 'a password' }).get('cards/a'),
        range: page.range({ prefix: 'cards/' }).toArray(),
        watch: page.watch({ prefix: 'cards/' })[Symbol.asyncIterator]().next(),
        grant: page.auth.grantRole('page', 'root'),
        token: page.auth.createToken('other', { user: 'root' }),
        disable: page.auth.disable(),
        member: page.cluster.removeMember('n9')
      }
      for (const [at, outcome] of (await Promise.all(Object.values(calls).map(outcomeOf))).entries())
        t.equal(outcome, denied, `${Object.keys(calls)[at]} ${when}`)
      t.notOk((await page.auth.tokens()).some(({ user }) => user !== 'page'))
      const key = base64('cards/a')
      const allowed = [statusOf('/v1/kv/config/a'), statusOf('/metrics'), etcd('kv/range', { key: base64('config/a') })]
      t.strictSame(await Promise.all(allowed), [200, 200, 200], when)
      const refused = [
        ...['/v1/kv/cards/a', '/snapshot', '/hot'].map(path => statusOf(path)),
        statusOf('/v1/kv/cards/a', 'DELETE'),
        ...['kv/put', 'kv/range'].map(path => etcd(path, { key })),
        etcd('cluster/member/remove', { ID: 1 })
      ]
      t.strictSame(await Promise.all(refused), Array(refused.length).fill(403), when)
      const access = await loadAccess(page)
      t.strictSame([access.isAdmin, access.namespaces], [false, ['config/']], `the console ${when}`)
    }
    await db.auth.addUser('root', null)
    await db.auth.grantRole('root', 'root')
    const root = client({ token: await db.auth.createToken('root', { user: 'root' }) })
    await check('before')
    t.ok(audited.some(facts => /"page".*cards|cards.*"page"/.test(JSON.stringify(facts))))
    await root.auth.enable()
    await check('with users')
    await root.auth.disable()
    await check('afterwards')
    t.equal(await outcomeOf(db.put('cards/a', '2')), 'allowed', 'a client without a login has full access')
  })
}

t.test('a new leader serves the writes of a login in order, and checks them', async t => {
  const { stores, token, client } = await clusterOf(t, { peerSecret, requireAuth: true }, 3)
  const page = client({ token })
  const stopped = stores.find(each => each.status().role === 'leader')!.stop()
  const letters = 'abcdefghijklmnopqrstuvwxyz'
  const outcomes: Promise<string>[] = []
  for (const letter of letters) {
    outcomes.push(outcomeOf(page.append('config/a', letter)), outcomeOf(page.append('cards/a', letter)))
    await setImmediate()
  }
  await stopped
  t.strictSame(await Promise.all(outcomes), Array.from(letters, () => ['allowed', denied]).flat())
  t.equal((await page.get('config/a'))?.value, letters)
})

t.test('the loss of its last role ends the watches of a login, and leaves it no permission', async t => {
  const { db, token, client } = await clusterOf(t, { peerSecret, requireAuth: true })
  const page = client({ token })
  const { revision } = await page.put('config/a', '1')
  const watch = page.watch({ prefix: 'config/', fromRevision: revision })[Symbol.asyncIterator]()
  await watch.next()
  const next = outcomeOf(watch.next())
  await db.auth.revokeRole('page', 'page')
  const calls = [page.get('config/a'), page.put('config/a', '2'), page.auth.grantRole('page', 'root')]
  t.strictSame(await Promise.all([next, ...calls.map(outcomeOf)]), Array(4).fill(denied))
  t.has(await loadAccess(page), { isAdmin: false, readable: [] })
})

t.test('a program that adds its own user learns how that user gets its first role', async t => {
  const { db, client } = await clusterOf(t, {})
  const own = client({ user: 'root', password: 'a password' })
  await own.auth.addUser('root', 'a password')
  await t.rejects(own.auth.grantRole('root', 'root'), { code: denied, message: /grant it one without a login/ })
  await db.auth.grantRole('root', 'root')
  await t.resolves(own.auth.enable())
})

t.test('the stream of an etcd client ends with its token', async t => {
  const { db, address, token } = await clusterOf(t, { peerSecret, requireAuth: true })
  const socket = new WebSocket(`ws://${address}/v3/watch`, { headers: { authorization: token } })
  t.teardown(() => socket.terminate())
  const answers: string[] = []
  socket.on('message', (bytes: Buffer) => answers.push(bytes.toString()))
  await once(socket, 'open')
  socket.send(JSON.stringify({ create_request: { key: base64('config/a') } }))
  await until('the watch is created', () => answers.length === 1)
  await db.auth.revokeToken('page')
  await db.put('config/a', 'secret')
  await until('the watch answers again', () => answers.length === 2)
  t.strictSame(Object.keys(JSON.parse(answers[1]!) as object), ['error'])
})

t.test('an open node ignores an invalid login, as that of a proxy, until it becomes valid', async t => {
  const { db, address, client } = await clusterOf(t, {})
  for (const authorization of [`Basic ${base64('page:other')}`, 'Bearer other', 'Digest a, b'])
    for (const path of ['/hot', '/metrics'])
      t.equal((await ask(address, path, { headers: { authorization } })).status, 200, authorization)
  const early = client({ user: 'page', password: 'other' })
  await early.put('cards/a', '1')
  await db.auth.setPassword('page', 'other')
  t.equal(await outcomeOf(early.put('cards/a', '2')), denied)
})

/** The outcomes of a write that the role `page` does not cover: by a new client, over HTTP, and by etcd's API. */
async function outcomesOf({ address, client }: Awaited<ReturnType<typeof clusterOf>>, login: ClientOptions) {
  const authorization =
    login.token === undefined ? `Basic ${base64(`page:${login.password}`)}` : `Bearer ${login.token}`
  const send = async (method: string, path: string, body: string) =>
    (await ask(address, path, { method, headers: { authorization }, body })).status < 300
  return [
    await outcomeOf(client(login).put('cards/a', '1')),
    await send('PUT', '/v1/kv/cards/a', '1'),
    await send('POST', '/v3/kv/put', JSON.stringify({ key: base64('cards/a') }))
  ]
}

const [lockedOut, admitted] = [
  ['UNAUTHENTICATED', false, false],
  ['allowed', true, true]
]
const password = { user: 'page', password: 'a password' }
const endings: Record<string, [usesToken: boolean, (db: Client) => Promise<unknown>]> = {
  'a revoked token': [true, db => db.auth.revokeToken('page')],
  'the token of a deleted user': [true, db => db.auth.deleteUser('page')],
  'a replaced password': [false, db => db.auth.setPassword('page', 'another password')],
  'the password of a deleted user': [false, db => db.auth.deleteUser('page')]
}

for (const [name, [usesToken, end]] of Object.entries(endings)) {
  t.test(`${name} gains no access at an open node, until auth disable`, async t => {
    const cluster = await clusterOf(t, {})
    await cluster.db.auth.addUser('other', null)
    const login = usesToken ? { token: cluster.token } : password
    await end(cluster.db)
    t.strictSame(await outcomesOf(cluster, login), lockedOut)
    await cluster.db.auth.disable()
    t.strictSame(await outcomesOf(cluster, login), admitted)
  })
}

t.test('a running client of an open node loses its watches and its access with its token', async t => {
  const { db, token, client } = await clusterOf(t, {})
  const running = client({ token })
  await running.put('config/a', '1')
  const watch = running.watch({ prefix: 'config/', fromRevision: 1 })[Symbol.asyncIterator]()
  await watch.next()
  const next = outcomeOf(watch.next())
  await db.auth.revokeToken('page')
  await db.put('config/a', '2')
  t.strictSame(await Promise.all([next, outcomeOf(running.get('cards/a'))]), ['UNAUTHENTICATED', 'UNAUTHENTICATED'])
})

t.test('an expired token gains no access at an open node, and one of root loses none', async t => {
  const cluster = await clusterOf(t, {})
  const { auth } = cluster.db
  await auth.addUser('root', null)
  await auth.grantRole('root', 'root')
  const ofRoot = { token: await auth.createToken('root', { user: 'root', ttl: '1s' }) }
  const limited = { token: await auth.createToken('short', { user: 'page', ttl: '1s' }) }
  await until('the token has expired', async () => (await outcomesOf(cluster, limited))[0] !== denied)
  for (const when of ['while the table has the tokens', 'once a change has removed them']) {
    t.strictSame([await outcomesOf(cluster, limited), await outcomesOf(cluster, ofRoot)], [lockedOut, admitted], when)
    await auth.addRole(when.replaceAll(' ', '-'))
  }
})

t.test('a certificate can add its own user, is limited by its roles, and recovers the password of root', async t => {
  const authority = await TestAuthority.create()
  const { address, client } = await clusterOf(t, { tls: await authority.node('n0'), requireAuth: true })
  const tls = await authority.client('page')
  for (const login of [{}, { token: 'wrong' }]) {
    t.equal(await outcomeOf(client({ tls, ...login }).put('config/a', '1')), 'allowed')
    t.equal(await outcomeOf(client({ tls, ...login }).get('cards/a')), denied)
    const headers = login.token === undefined ? {} : { authorization: `Bearer ${login.token}` }
    const [response] = (await once(get(`https://${address}/snapshot`, { ...tls, headers }), 'response')) as [
      IncomingMessage
    ]
    t.equal(response.resume().statusCode, 403)
  }
  const root = client({ tls: await authority.client('root') })
  await root.auth.addUser('root', 'lost')
  t.equal((await loadAccess(root)).isAdmin, true)
  await root.auth.grantRole('root', 'root')
  await root.auth.enable()
  await root.auth.setPassword('root', 'found')
  t.equal(await outcomeOf(client({ tls: { ca: tls.ca }, user: 'root', password: 'found' }).get('cards/a')), 'allowed')
})

/** A closed node, and the outcomes of a certificate's requests for keys that the role `page` does not cover. */
async function nodeWithCertificate(t: Test) {
  const authority = await TestAuthority.create()
  const cluster = await clusterOf(t, { tls: await authority.node('n0'), requireAuth: true })
  const tls = await authority.client('page')
  const connected = cluster.client({ tls })
  await connected.put('config/a', '1')
  const outcomes = async (): Promise<unknown[]> => {
    const calls = [connected, cluster.client({ tls, token: 'wrong' })].flatMap(db => [
      db.get('cards/a'),
      db.put('cards/a', '1')
    ])
    const codes = await Promise.all(calls.map(outcomeOf))
    const [response] = (await once(get(`https://${cluster.address}/snapshot`, tls), 'response')) as [IncomingMessage]
    return [...new Set(codes), response.resume().statusCode]
  }
  return { auth: cluster.db.auth, connected, outcomes }
}

t.test('a certificate gains nothing when its user loses the last role or is deleted', async t => {
  const { auth, outcomes } = await nodeWithCertificate(t)
  await auth.revokeRole('page', 'page')
  t.strictSame(await outcomes(), [denied, 403], 'without its role')
  await auth.deleteUser('page')
  t.strictSame(await outcomes(), ['UNAUTHENTICATED', 401], 'without its user')
  await auth.addUser('page', null)
  t.strictSame(await outcomes(), [denied, 403], 'with a new user of that name')
  await auth.grantRole('page', 'root')
  t.strictSame(await outcomes(), ['allowed', 200])
})

t.test('the deletion of its user ends the watch of a certificate', async t => {
  const { auth, connected } = await nodeWithCertificate(t)
  const watch = connected.watch({ prefix: 'config/', fromRevision: 1 })[Symbol.asyncIterator]()
  await watch.next()
  const next = outcomeOf(watch.next())
  await auth.deleteUser('page')
  t.equal(await next, 'UNAUTHENTICATED')
})

t.test('an administrator who deletes the user of their own certificate keeps full access', async t => {
  const { auth, connected, outcomes } = await nodeWithCertificate(t)
  await auth.grantRole('page', 'root')
  await connected.auth.deleteUser('page')
  t.strictSame(await outcomes(), ['allowed', 200])
})

t.test('an etcd watch from the time with users ends with its user, also after they were disabled', async t => {
  const { db, address, token, client } = await clusterOf(t, { peerSecret, requireAuth: true })
  await db.auth.addUser('root', null)
  await db.auth.grantRole('root', 'root')
  const root = client({ token: await db.auth.createToken('root', { user: 'root' }) })
  await db.auth.enable()
  const socket = new WebSocket(`ws://${address}/v3/watch`, { headers: { authorization: token } })
  t.teardown(() => socket.terminate())
  const answers: string[] = []
  socket.on('message', (bytes: Buffer) => answers.push(bytes.toString()))
  await once(socket, 'open')
  socket.send(JSON.stringify({ create_request: { key: base64('config/a') } }))
  await until('the watch is created', () => answers.length === 1)
  await root.auth.disable()
  await root.auth.deleteUser('page')
  await root.put('config/a', 'secret')
  await until('the watch answers again', () => answers.length === 2)
  t.strictSame(Object.keys(JSON.parse(answers[1]!) as object), ['error'])
})
