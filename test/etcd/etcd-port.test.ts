// The port of a node with etcd's API: TLS, clients of both versions of HTTP, logins, and its end.
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { get, request } from 'node:https'
import { connect as open } from 'node:net'
import { t } from 'tap'
import { WebSocket } from 'ws'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { connect } from '../../lib/client/client.ts'
import { startStore } from '../../lib/embedded/embed.ts'
import { GrpcClient } from '../../lib/etcd/import/grpc-client.ts'
import { memberIdOf } from '../../lib/etcd/node-view.ts'
import { healthRequest, healthResponse } from '../../lib/etcd/services/health-service.ts'
import {
  memberAddRequest,
  memberAddResponse,
  memberRequest,
  snapshotResponse
} from '../../lib/etcd/wire/admin-messages.ts'
import {
  authenticateRequest,
  authenticateResponse,
  memberListRequest,
  memberListResponse,
  nothing,
  putRequest,
  putResponse,
  rangeRequest,
  rangeResponse,
  statusResponse,
  txnRequest,
  txnResponse,
  watchRequest,
  watchResponse
} from '../../lib/etcd/wire/messages.ts'
import { awaited } from '../helpers/time/awaited.ts'
import { CertificateDirectory, TestAuthority } from '../helpers/tls/certificates.ts'
import { startWithoutLeader } from './etcd-node.ts'

const directory = new CertificateDirectory()
const authority = await TestAuthority.create()
t.teardown(() => directory.remove())
const options = { listen: '127.0.0.1:0', ballast: '0', etcdApi: true } as const
const range = ['KV/Range', [rangeRequest, rangeResponse], { key: Buffer.from('a') }] as const

t.test('with TLS, gRPC clients get HTTP/2 and all others HTTP/1.1', async t => {
  const tls = directory.write('n1', await authority.node('n1'))
  const store = await startStore({ ...options, id: 'n1', dataDir: directory.file('tls'), tls })
  const client = new GrpcClient(`https://${store.address}`, { ca: authority.ca })
  t.teardown(async () => {
    client.close()
    await store.stop()
  })
  await store.db.put('a', 'x')
  const { kvs } = await client.call(...range)
  t.equal(Buffer.from(kvs[0]!.value!).toString(), 'x')
  const version = await new Promise((resolve, reject) => {
    const both = { ca: authority.ca, ALPNProtocols: ['h2', 'http/1.1'], agent: false } as const
    get(`https://${store.address}/livez`, both, response => resolve(response.httpVersion)).on('error', reject)
  })
  t.equal(version, '1.1')
})

t.test('members have the scheme of the client that asks, also where nodes serve both', async t => {
  const tls = directory.write('both', await authority.node('n1'))
  const store = await startStore({ ...options, id: 'n1', dataDir: directory.file('both'), tls, insecure: true })
  const clients = ['http', 'https'].map(scheme => {
    return [scheme, new GrpcClient(`${scheme}://${store.address}`, { ca: authority.ca })] as const
  })
  t.teardown(async () => {
    for (const [, client] of clients) client.close()
    await store.stop()
  })
  for (const [scheme, client] of clients) {
    const { members } = await client.call('Cluster/MemberList', [nothing, memberListResponse], {})
    t.match(members, [{ clientUrls: [new RegExp(`^${scheme}://`)] }])
  }
  const asked = await fetch(`http://${store.address}/v3/cluster/member/list`, { method: 'POST', body: '{}' })
  t.match(await asked.json(), { members: [{ clientURLs: [/^http:/] }] })
  const target = { ca: authority.ca, method: 'POST', agent: false } as const
  const call = request(`https://${store.address}/v3/cluster/member/list`, target).end('{}')
  const [response] = (await once(call, 'response')) as [IncomingMessage]
  t.match(JSON.parse(Buffer.concat(await response.toArray()).toString()), { members: [{ clientURLs: [/^https:/] }] })
})

t.test('a node that stops ends watches with an error that lets clients go elsewhere', async t => {
  const store = await startStore({ ...options, id: 'n1', dataDir: directory.file('stop') })
  const client = new GrpcClient(`http://${store.address}`)
  t.teardown(() => client.close())
  await store.db.ready()
  const watches = client.stream('Watch/Watch', [watchRequest, watchResponse])
  watches.send({ create: { key: Buffer.from('a') } })
  t.match(await watches.next(), { created: true })
  const ended = t.rejects(watches.next(), { code: 14, message: 'etcdserver: server stopped' })
  const stopped = store.stop()
  await ended
  watches.end()
  await stopped
})

t.test('a client that leaves gives its connection back', async t => {
  const store = await startStore({ ...options, id: 'n1', dataDir: directory.file('leave') })
  t.teardown(() => store.stop())
  const socket = open(Number(store.address.split(':')[1]), '127.0.0.1')
  const emptySettings = Buffer.from('000000040000000000', 'hex')
  socket.write(Buffer.concat([Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'), emptySettings]))
  await once(socket, 'data')
  socket.resume().end()
  await once(socket, 'close')
  t.ok(socket.readableEnded, 'the node has ended it, too')
})

t.test('with users, clients log in for a token, and the rights of the user count', async t => {
  const store = await startStore({ ...options, id: 'n1', dataDir: directory.file('users') })
  const client = new GrpcClient(`http://${store.address}`)
  t.teardown(async () => {
    client.close()
    await store.stop()
  })
  const login = (name: string, password: string) =>
    client.call('Auth/Authenticate', [authenticateRequest, authenticateResponse], { name, password })
  await client.call(...range)
  const { auth } = store.db
  await auth.addUser('root', 'secret')
  await auth.grantRole('root', 'root')
  await auth.addRole('reader')
  await auth.grantPermission('reader', 'read', { key: 'a' })
  await auth.addUser('ada', 'lovelace')
  await auth.grantRole('ada', 'reader')
  await t.rejects(login('ada', 'other'), { code: 9, message: 'etcdserver: authentication is not enabled' })
  await t.resolves(login('ada', 'lovelace'), 'a valid login counts before users are enabled')
  await auth.enable()
  await t.rejects(client.call(...range), { code: 3, message: 'etcdserver: user name is empty' })
  await t.rejects(login('ada', 'babbage'), { code: 3, message: /authentication failed, invalid user ID or password/ })
  const { token } = await login('ada', 'lovelace')
  t.equal((await login('ada', 'lovelace')).token, token, 'a client that logs in again gets the same token')
  client.metadata = { authorization: token }
  await client.call(...range)
  const denied = { code: 7, message: 'etcdserver: permission denied' }
  await t.rejects(client.call('KV/Range', range[1], { key: Buffer.from('b') }), denied)
  await t.rejects(client.call('KV/Put', [putRequest, putResponse], { key: Buffer.from('a') }), denied)
  const watches = client.stream('Watch/Watch', [watchRequest, watchResponse])
  const [a, b, c] = [Buffer.from('a'), Buffer.from('b'), Buffer.from('c')]
  for (const create of [{ key: b }, { key: b, startRevision: 1 }, { key: a, rangeEnd: c, startRevision: 1 }]) {
    watches.send({ create })
    t.match(await watches.next(), { watchId: -1, created: true, canceled: true, cancelReason: denied.message })
  }
  watches.send({ create: { key: a, startRevision: 1 } })
  t.match(await watches.next(), { created: true, canceled: false })
  watches.cancel()
  const backup = client.stream('Maintenance/Snapshot', [nothing, snapshotResponse])
  backup.send({})
  backup.end()
  await t.rejects(backup.next(), denied)
  const read = (key: string, revision: number) => {
    const success = [{ range: { key: Buffer.from(key), revision } }]
    return client.call('KV/Txn', [txnRequest, txnResponse], { success })
  }
  await t.rejects(read('a', 1_000), { code: 11, message: /future revision/ }, 'a reader needs no right to write')
  await t.rejects(read('b', 1_000), denied)
  client.metadata = { token: 'stretto-unknown' }
  await t.rejects(client.call(...range), { code: 16, message: 'etcdserver: invalid auth token' })
  const ask = (authorization: string) =>
    fetch(`http://${store.address}/v3/kv/range`, { method: 'POST', body: '{"key":"YQ=="}', headers: { authorization } })
  t.equal((await ask(token)).status, 200)
  t.equal((await ask(`Basic ${Buffer.from('root:secret').toString('base64')}`)).status, 200)
  t.equal((await ask('stretto-unknown')).status, 401)
  const root = connect([store.address], { user: 'root', password: 'secret' })
  t.teardown(() => root.close())
  client.metadata = { authorization: token }
  const running = client.stream('Watch/Watch', [watchRequest, watchResponse])
  running.send({ create: { key: Buffer.from('a') } })
  t.match(await running.next(), { created: true, canceled: false })
  const body = '{"create_request":{"key":"YQ=="}}'
  const watch = await fetch(`http://${store.address}/v3/watch`, { method: 'POST', body, headers: { token } })
  const lines = watch.body!.pipeThrough(new TextDecoderStream()).getReader()
  t.match(JSON.parse((await lines.read()).value!), { result: { created: true } })
  const protocols = [['Bearer', token], ['Bearer', 'stretto-unknown'], []]
  const sockets = protocols.map(offered => new WebSocket(`ws://${store.address}/v3/watch`, offered))
  const answers = await Promise.all(
    sockets.map(async socket => {
      socket.on('open', () => socket.send(body))
      const [text] = (await once(socket, 'message')) as [Buffer]
      socket.close()
      return JSON.parse(text.toString())
    })
  )
  t.match(answers, [{ result: { created: true } }, { code: 16 }, { message: 'etcdserver: user name is empty' }])
  const ended = t.rejects(running.next(), { code: 14 }, 'clients log in again and resume their watches')
  await root.auth.setPassword('ada', 'byron')
  t.equal((await ask(token)).status, 401, 'a new password ends it')
  await ended
  t.match(JSON.parse((await lines.read()).value!), {
    error: { code: 14, grpc_code: 14, http_code: 503, http_status: 'Service Unavailable', message: /server stopped/ }
  })
})

t.test('with users, each call needs the rights that etcd asks for', async t => {
  const store = await startStore({ ...options, id: 'n1', dataDir: directory.file('rights') })
  t.teardown(() => store.stop())
  const { auth } = store.db
  await auth.addUser('root', 'secret')
  await auth.grantRole('root', 'root')
  await auth.addRole('reader')
  await auth.grantPermission('reader', 'read', { key: 'a' })
  await auth.addUser('ada', 'lovelace')
  await auth.grantRole('ada', 'reader')
  const token = await auth.createToken('ada', { user: 'ada' })
  const rootToken = await auth.createToken('root', { user: 'root' })
  await auth.enable()
  const ask = async (path: string, authorization?: string): Promise<unknown> => {
    const headers: Record<string, string> = authorization === undefined ? {} : { authorization }
    const response = await fetch(`http://${store.address}/v3/${path}`, { method: 'POST', body: '{}', headers })
    const { error = response.status } = (await response.json()) as { error?: string }
    return error
  }
  const denied = 'etcdserver: permission denied'
  const changes = ['add', 'remove', 'update', 'promote'].map(change => `cluster/member/${change}`)
  const forAdmins = ['hash', 'hashkv', 'defragment', 'transfer-leadership'].map(call => `maintenance/${call}`)
  for (const path of [...changes, ...forAdmins]) {
    t.equal(await ask(path), 'etcdserver: user name is empty', path)
    t.equal(await ask(path, token), denied, path)
    t.not(await ask(path, rootToken), denied, path)
  }
  for (const path of ['cluster/member/list', 'maintenance/alarm', 'maintenance/status']) {
    t.equal(await ask(path), 'etcdserver: user name is empty', path)
    t.equal(await ask(path, token), 200, path)
  }
  t.equal(await ask('auth/status'), 200, 'a client asks whether it has to log in')
  const root = connect([store.address], { token: rootToken })
  t.teardown(() => root.close())
  t.equal(await ask('lease/leases', token), 200)
  const [readable, other] = [await root.lease({ ttl: '60s' }), await root.lease({ ttl: '60s' })]
  await root.put('a', '', { lease: readable })
  t.equal(await ask('lease/leases', token), 200)
  await root.put('b', '', { lease: other })
  t.equal(await ask('lease/leases', token), denied, 'one of them has a key that the user may not read')
  await other.revoke()
  t.equal(await ask('lease/leases', token), 200)
})

t.test('a follower serves the requests about members of users who have logged in', async t => {
  const [own, other] = await freePorts(2)
  const cluster = { n1: `127.0.0.1:${own}`, n2: `127.0.0.1:${other}` }
  const start = async (id: 'n1' | 'n2') => {
    const tls = directory.write(`member-${id}`, await authority.node(id))
    return startStore({
      ballast: '0',
      etcdApi: true,
      id,
      cluster,
      thread: false,
      tls,
      dataDir: directory.file(`members-${id}`)
    })
  }
  const stores = await Promise.all([start('n1'), start('n2')])
  const [certificate, adaCertificate] = [await authority.client('root'), await authority.client('ada')]
  const clients = stores.map(store => new GrpcClient(`https://${store.address}`, { ca: authority.ca }))
  const certified = stores.map(store => new GrpcClient(`https://${store.address}`, certificate))
  t.teardown(async () => {
    for (const client of [...clients, ...certified]) client.close()
    await Promise.all(stores.map(store => store.stop()))
  })
  const [{ db }] = stores
  const { auth } = db
  await auth.addUser('root', 'secret')
  await auth.grantRole('root', 'root')
  await auth.addUser('ada', null)
  const token = await auth.createToken('root', { user: 'root' })
  await auth.enable()
  const peerUrls = [`https://${stores[0].address}`]
  const add = (client: GrpcClient, authorization?: string) => {
    client.metadata = { ...(authorization !== undefined && { authorization }), 'grpc-timeout': '20S' }
    return client.call('Cluster/MemberAdd', [memberAddRequest, memberAddResponse], { peerUrls })
  }
  const served = { code: 9, message: 'etcdserver: Peer URLs already exists' }
  for (const client of clients) {
    await t.rejects(add(client, token), served)
    await t.rejects(add(client, `Basic ${Buffer.from('root:secret').toString('base64')}`), served)
  }
  for (const client of certified) await t.rejects(add(client), served)
  const denied = { code: 7, message: 'etcdserver: permission denied' }
  const adas = stores.map(store => new GrpcClient(`https://${store.address}`, adaCertificate))
  t.teardown(() => adas.forEach(client => client.close()))
  for (const client of adas) {
    const removed = client.call('Cluster/MemberRemove', [memberRequest, memberListResponse], { id: memberIdOf('n2') })
    await t.rejects(removed, denied, 'a certificate gives no more than its user may do')
  }
})

t.test('a user who logs in again gets the same token, also at the same time and after many others', async t => {
  const store = await startStore({ ...options, id: 'n1', dataDir: directory.file('again') })
  const client = new GrpcClient(`http://${store.address}`)
  t.teardown(async () => {
    client.close()
    await store.stop()
  })
  const { auth } = store.db
  await auth.addUser('root', 'secret')
  await auth.grantRole('root', 'root')
  const names = Array.from({ length: 70 }, (_, at) => `t${at}`)
  const others = await Promise.all(names.map(name => auth.createToken(name, { user: 'root' })))
  await auth.enable()
  const login = async (): Promise<string> => {
    const types = [authenticateRequest, authenticateResponse] as const
    return (await client.call('Auth/Authenticate', types, { name: 'root', password: 'secret' })).token
  }
  const [token, second] = await Promise.all([login(), login()])
  t.equal(second, token)
  for (const authorization of others) {
    client.metadata = { authorization }
    await client.call(...range)
  }
  client.metadata = {}
  t.equal(await login(), token)
})

t.test('watches stay open however many clients log in', async t => {
  const store = await startStore({ ...options, id: 'n1', dataDir: directory.file('many') })
  const client = new GrpcClient(`http://${store.address}`)
  t.teardown(async () => {
    client.close()
    await store.stop()
  })
  const { auth } = store.db
  await auth.addUser('root', 'secret')
  await auth.grantRole('root', 'root')
  const names = Array.from({ length: 70 }, (_, at) => `t${at}`)
  const tokens = await Promise.all(names.map(name => auth.createToken(name, { user: 'root' })))
  const root = connect([store.address], { user: 'root', password: 'secret' })
  t.teardown(() => root.close())
  await root.auth.enable()
  const watches = tokens.map(authorization => {
    client.metadata = { authorization }
    const watch = client.stream('Watch/Watch', [watchRequest, watchResponse])
    watch.send({ create: { key: Buffer.from('a') } })
    return watch
  })
  for (const watch of watches) t.match(await watch.next(), { created: true })
  await root.put('a', 'x')
  for (const watch of watches) t.match(await watch.next(), { events: [{ type: 0 }] })
})

t.test('without the option, the port knows neither gRPC nor the paths of etcd', async t => {
  const store = await startStore({ ...options, etcdApi: false, id: 'n1', dataDir: directory.file('off') })
  const client = new GrpcClient(`http://${store.address}`)
  t.teardown(async () => {
    client.close()
    await store.stop()
  })
  await t.rejects(client.call('Maintenance/Status', [nothing, statusResponse], {}))
  t.equal((await fetch(`http://${store.address}/v3/kv/range`, { method: 'POST', body: '{}' })).status, 404)
})

t.test('health checks follow the protocol of gRPC, also for a service that the node does not know', async t => {
  const store = await startStore({ ...options, id: 'n1', dataDir: directory.file('health') })
  const client = new GrpcClient(`http://${store.address}`)
  t.teardown(async () => {
    client.close()
    await store.stop()
  })
  const types = [healthRequest, healthResponse] as const
  const [own, unknown] = [client.stream('Health/Watch', types), client.stream('Health/Watch', types)]
  own.send({})
  unknown.send({ service: 'mail' })
  t.match(await unknown.next(), { status: 3 })
  // Not ready yet, and then ready.
  while ((await own.next()).status !== 1);
  t.match(await client.call('Health/Check', types, {}), { status: 1 })
  await t.rejects(client.call('Health/Check', types, { service: 'mail' }), { code: 5 })
  for (const watch of [own, unknown]) watch.cancel()
})

t.test('clients that need a leader are refused at once without one', async t => {
  const store = await startWithoutLeader(t)
  const client = new GrpcClient(`http://${store.address}`)
  t.teardown(() => client.close())
  client.metadata = { hasleader: 'true' }
  await t.rejects(client.call(...range), { code: 14, message: 'etcdserver: no leader' })
  client.metadata = {}
  const { status } = await client.call('Health/Check', [healthRequest, healthResponse], {})
  t.equal(status, 2, 'not serving')
  const { members } = await client.call('Cluster/MemberList', [memberListRequest, memberListResponse], {})
  t.equal(members.length, 2)
  const linearizable = { linearizable: true }
  const list = client.call('Cluster/MemberList', [memberListRequest, memberListResponse], linearizable)
  await t.rejects(list, { code: 14 }, 'only a quorum knows the present members')
  const health = await fetch(`http://${store.address}/health`)
  t.match([health.status, await health.json()], [503, { health: 'false' }])
})

t.test('without a leader, reads over HTTP and of etcd name the reason long before their timeout', async t => {
  const store = await startWithoutLeader(t)
  const client = new GrpcClient(`http://${store.address}`)
  t.teardown(() => client.close())
  const reads: Readonly<Record<string, () => Promise<unknown>>> = {
    get: () => client.call(...range),
    range: () =>
      client.call('KV/Range', [rangeRequest, rangeResponse], { key: Buffer.from('a'), rangeEnd: Buffer.from('b') }),
    'range with a limit': () =>
      client.call('KV/Range', [rangeRequest, rangeResponse], {
        key: Buffer.from('a'),
        rangeEnd: Buffer.from('b'),
        limit: 1
      }),
    http: async () => {
      const response = await fetch(`http://${store.address}/v1/kv/a`)
      const { error } = (await response.json()) as { error: string }
      if (response.status === 504 && error.includes('knows no leader')) throw new Error('etcdserver: no leader')
    }
  }
  // The first ones wait for an election. The others fail although the clock of the node stands still.
  await Promise.all(Object.entries(reads).map(([name, read]) => t.rejects(read(), /no leader/, name)))
  // The wall clock stops too. Otherwise the client concludes that the computer has slept, and drops its connection.
  const clocks = [performance, Date].map((clock: { now(): number }) => {
    const now = clock.now()
    return t.intercept(clock, 'now', { value: () => now })
  })
  await Promise.all(Object.entries(reads).map(([name, read]) => t.rejects(awaited(name, read()), /no leader/, name)))
  for (const clock of clocks) clock.restore()
  const local = await client.call('KV/Range', [rangeRequest, rangeResponse], {
    key: Buffer.from('a'),
    serializable: true
  })
  t.equal(local.count, 0, 'a serializable read needs no leader')
})
