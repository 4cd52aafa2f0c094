// `stretto import --from-etcd` against a real etcd: keys, bytes and leases are copied while it serves,
// up to the last change.
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { promisify } from 'node:util'
import { type Test, t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { RequestMemory } from '../../lib/base/request-memory.ts'
import { connect, StrettoError } from '../../lib/client/client.ts'
import type { Store } from '../../lib/client/store.ts'
import { startStore } from '../../lib/embedded/embed.ts'
import { type EtcdMethods, streaming, unary } from '../../lib/etcd/endpoint.ts'
import { knownError } from '../../lib/etcd/errors.ts'
import { GrpcClient, GrpcError } from '../../lib/etcd/import/grpc-client.ts'
import { GrpcServer } from '../../lib/etcd/ports/grpc-server.ts'
import * as messages from '../../lib/etcd/wire/messages.ts'
import { EtcdImporter } from '../../lib/import/etcd-import.ts'
import { builtProgram } from '../helpers/cluster/built-program.ts'
import { runCli } from '../helpers/cluster/run-cli.ts'
import { startEtcdNode, startWithoutLeader } from './etcd-node.ts'

const program = '/usr/bin/etcd'

t.test('the data of a running etcd is imported', { skip: existsSync(program) ? false : 'no etcd here' }, async t => {
  const directory = mkdtempSync(join(tmpdir(), 'stretto-import-etcd-'))
  const [port, peerPort] = await freePorts(2)
  const [url, peerUrl] = [`http://127.0.0.1:${port}`, `http://127.0.0.1:${peerPort}`]
  // biome-ignore format: an option and its value on one line
  const args = [
    '--data-dir', join(directory, 'etcd'), '--listen-client-urls', url, '--advertise-client-urls', url,
    '--listen-peer-urls', peerUrl, '--initial-advertise-peer-urls', peerUrl, '--initial-cluster', `default=${peerUrl}`
  ]
  let etcd = spawn(program, args, { stdio: 'ignore' })
  const killEtcd = async (): Promise<void> => {
    const exited = once(etcd, 'exit')
    etcd.kill('SIGKILL')
    await exited
  }
  const options = { id: 'n1', listen: '127.0.0.1:0', ballast: '0', etcdApi: true } as const
  const store = await startStore({ ...options, dataDir: join(directory, 'n1') })
  let client: GrpcClient | null = null
  let command: ChildProcess | null = null
  t.teardown(async () => {
    command?.kill('SIGKILL')
    client?.close()
    await store.stop()
    await killEtcd()
    rmSync(directory, { recursive: true, force: true })
  })
  await store.db.ready({ timeout: '30s' })
  await untilServing(url)
  client = new GrpcClient(url)
  const put = (key: string, value: string, lease = 0n) =>
    client!.call('KV/Put', [messages.putRequest, messages.putResponse], {
      key: Buffer.from(key, 'latin1'),
      value: Buffer.from(value),
      lease
    })
  const id = 2n ** 62n + 12_345n
  await client.call('Lease/LeaseGrant', [messages.grantRequest, messages.grantResponse], { id, ttl: 600 })
  await Promise.all(Array.from({ length: 250 }, (_, at) => put(`k/${at}`, String(at))))
  await put('leased', 'x', id)
  await put('binary\xff', 'y')

  command = spawn(
    process.execPath,
    [
      builtProgram,
      'import',
      '--from-etcd',
      `127.0.0.1:${port}`,
      '--follow',
      '--endpoints',
      store.address,
      '-o',
      'json'
    ],
    { stdio: ['ignore', 'pipe', 'pipe'] }
  )
  const lines = createInterface({ input: command.stdout! })[Symbol.asyncIterator]()
  t.match(JSON.parse((await lines.next()).value), { keys: 252, leases: 1, changes: 0 }, 'now it follows')
  await put('k/0', 'changed')
  await killEtcd()
  const [complaint] = (await once(command.stderr!, 'data')) as [Buffer]
  t.match(complaint.toString(), /^no endpoint of etcd answers: .*; retrying until Ctrl-C\n$/)
  etcd = spawn(program, args, { stdio: 'ignore' })
  await untilServing(url)
  client.close()
  client = new GrpcClient(url)
  const { deleteRequest, deleteResponse } = messages
  await client.call('KV/DeleteRange', [deleteRequest, deleteResponse], { key: Buffer.from('k/1') })
  await put('last', 'z')
  command.kill('SIGINT')
  t.match(JSON.parse((await lines.next()).value), { keys: 252, leases: 1, changes: 3 })
  t.equal(await store.db.count({ prefix: 'k/' }), 249)
  t.equal((await store.db.get('k/0'))?.value, 'changed')
  t.equal((await store.db.get('last'))?.value, 'z')
  t.equal((await store.db.get(Buffer.from('binary\xff', 'latin1')))?.value, 'y')
  t.equal((await store.db.get('leased'))?.leaseIdText, String(id))
  const copied = await store.db.leases.ttl(String(id))
  t.ok(copied!.remaining > 500_000)
})

t.test('values above 1 MiB, which etcd accepts, are copied and imported', async t => {
  const { store, client } = await startEtcdNode(t)
  const value = Buffer.alloc(1_500_000, 'x')
  await client.call('KV/Put', [messages.putRequest, messages.putResponse], { key: Buffer.from('big'), value })
  const db = connect([store.address], { valueEncoding: 'bytes' })
  t.teardown(() => db.close())
  const copy = new EtcdImporter(client, db.namespace('copy/'))
  await copy.copy(new AbortController().signal)
  t.ok(value.equals((await db.get('copy/big'))!.value))

  const input = ['big', 'new'].map(key => `${JSON.stringify({ key, value: value.toString() })}\n`).join('')
  const { out, err } = await runCli(['import', '--if-absent', '--endpoints', store.address], { input })
  t.strictSame(JSON.parse(out || err), { imported: 1, kept: 1 })
  t.ok(value.equals((await db.get('new'))!.value))
})

t.test('large values are copied after many small ones, and when many change together', async t => {
  const entries = (prefix: string, count: number, value: Uint8Array) =>
    Array.from({ length: count }, (_, at) => ({ key: Buffer.from(`${prefix}/${at}`), value, modRevision: 2 }))
  const small = entries('a', 100, Buffer.from('small'))
  const large = entries('b', 80, Buffer.alloc(1_000_000))
  const pages = [
    { header: { revision: 1 } },
    { header: { revision: 1 }, kvs: small, more: true },
    { header: { revision: 1 }, kvs: large, more: false },
    { header: { revision: 2 } }
  ]
  const watch = { send() {}, cancel() {}, next: async () => ({ events: large.map(kv => ({ type: 0, kv })) }) }
  const etcd = {
    call: async (path: string) => (path === 'KV/Range' ? pages.shift() : { leases: [] }),
    stream: () => watch
  }
  // All values together would fill the memory of a small machine.
  let [pending, written] = [0, 0]
  const put = async (_key: Uint8Array, { length }: Uint8Array): Promise<void> => {
    if (pending + length > 67_108_864) throw new StrettoError('OVERLOADED', 'too much waits at the same time')
    pending += length
    await new Promise(resolve => setImmediate(resolve))
    pending -= length
    written++
  }
  const copy = new EtcdImporter(etcd as unknown as GrpcClient, { put } as unknown as Store<Uint8Array>)
  await copy.copy(new AbortController().signal)
  t.equal(written, 180)
  await copy.follow(AbortSignal.abort())
  t.equal(written, 260)
})

/** An etcd with one key, which has a lease. Its watch reports `events`, then nothing until it is cancelled. */
function fakeEtcd(events: readonly object[], readKey: () => object) {
  const pending = [...events]
  const watch = { cancel: () => {}, send() {}, next: () => Promise.resolve({}) }
  const cancelled = new Promise<never>((_, reject) => {
    watch.cancel = () => reject(new Error('cancelled'))
  })
  cancelled.catch(() => {})
  watch.next = () => (pending.length > 0 ? Promise.resolve({ events: [pending.shift()] }) : cancelled)
  const call = async (path: string, _: unknown, { keys, countOnly, limit }: Record<string, unknown>) => {
    if (path === 'Lease/LeaseLeases') return { leases: [{ id: 7n }] }
    if (path === 'Lease/LeaseTimeToLive') return { ttl: 2, grantedTtl: 2, keys: keys === true ? [leased.key] : [] }
    if (countOnly === true) return { header: { revision: 1 + events.length } }
    return limit === undefined ? readKey() : { kvs: [leased], more: false }
  }
  return { call, stream: () => watch } as unknown as GrpcClient
}
const leased = { key: Buffer.from('leased'), value: Buffer.from('x'), lease: 7n, modRevision: 1 }

t.test('the keys of a lease whose copy has ended are copied again, also after a failure', async t => {
  let reads = 0
  const etcd = fakeEtcd([], () => {
    if (++reads === 1) throw new Error('the connection is lost')
    return { kvs: [leased] }
  })
  const stop = new AbortController()
  let [puts, renewals] = [0, 0]
  const put = async (): Promise<void> => void (++puts === 2 && stop.abort())
  const renew = async (): Promise<void> => {
    if (++renewals === 1) throw new StrettoError('LEASE_NOT_FOUND', 'the lease has ended')
  }
  const db = { put, leases: { grantAs: async () => {}, renew } } as unknown as Store<Uint8Array>
  const copy = new EtcdImporter(etcd, db)
  await copy.copy(new AbortController().signal)
  t.equal(puts, 1)
  await copy.follow(stop.signal)
  t.strictSame([puts, reads], [2, 2])
})

t.test('a lease in its last second is copied, and an expired login ends the connection', async t => {
  const etcd = fakeEtcd([], () => ({ kvs: [leased] }))
  const { call } = etcd
  const closed = new Promise<GrpcError>(resolve => (etcd.close = reason => resolve(reason!)))
  let checks = 0
  etcd.call = async (path: string, ...rest: readonly unknown[]) => {
    if (path !== 'Lease/LeaseTimeToLive') return Reflect.apply(call, etcd, [path, ...rest])
    if (++checks === 1) return { ttl: 0, grantedTtl: 2, keys: [] }
    throw new GrpcError(16, 'invalid auth token')
  }
  const granted: number[] = []
  const grantAs = async (_id: unknown, { ttl }: { readonly ttl: number }): Promise<void> => void granted.push(ttl)
  const db = { put: async () => {}, leases: { grantAs, renew: async () => {} } } as unknown as Store<Uint8Array>
  const copy = new EtcdImporter(etcd, db)
  await copy.copy(new AbortController().signal)
  t.strictSame([granted, copy.leases], [[1_000], 1])
  const stop = new AbortController()
  const following = copy.follow(stop.signal)
  t.equal((await closed).code, 14, 'another connection is tried')
  stop.abort()
  await following
})

t.test('changes wait while the store is unavailable', async t => {
  const plain = { key: Buffer.from('plain'), value: Buffer.from('y'), modRevision: 2 }
  const stop = new AbortController()
  let isDown = false
  const written: string[] = []
  const put = async (key: Uint8Array): Promise<void> => {
    if (isDown) {
      isDown = false
      throw new StrettoError('UNAVAILABLE', 'no node answers')
    }
    written.push(Buffer.from(key).toString())
    if (written.length === 2) stop.abort()
  }
  const leases = { grantAs: async () => {}, renew: async () => {} }
  const etcd = fakeEtcd([{ type: 0, kv: plain }], () => ({ kvs: [] }))
  const copy = new EtcdImporter(etcd, { put, leases } as unknown as Store<Uint8Array>)
  await copy.copy(new AbortController().signal)
  const outages: string[] = []
  copy.onStoreOutage = ({ code }) => outages.push(code)
  isDown = true
  await copy.follow(stop.signal)
  t.strictSame(written, ['leased', 'plain'])
  t.strictSame(outages, ['UNAVAILABLE'])
  isDown = true
  await t.rejects(copy.copy(new AbortController().signal), { code: 'UNAVAILABLE' }, 'the first copy does not wait')
})

t.test('a key of a client that has moved outlives its lease at etcd', async t => {
  const { client } = await startEtcdNode(t)
  const { store } = await startEtcdNode(t)
  const grant = (id: bigint, ttl: number) =>
    client.call('Lease/LeaseGrant', [messages.grantRequest, messages.grantResponse], { id, ttl })
  const put = (key: string, lease = 0n) =>
    client.call('KV/Put', [messages.putRequest, messages.putResponse], {
      key: Buffer.from(key),
      value: Buffer.from('old'),
      lease
    })
  await Promise.all([grant(71n, 2), grant(72n, 600)])
  await Promise.all([put('renewed', 71n), put('moved', 72n), put('revoked', 72n), put('plain')])
  const db = connect([store.address], { valueEncoding: 'bytes' })
  t.teardown(() => db.close())
  const copy = new EtcdImporter(client, db)
  await copy.copy(new AbortController().signal)
  // One client gets a new lease from the new cluster, and another one continues to renew its lease there.
  await db.put('moved', Buffer.from('new'), { ttl: '10m' })
  const renewing = setInterval(() => void db.leases.renew(71).catch(() => {}), 200)
  t.teardown(() => clearInterval(renewing))

  const stop = new AbortController()
  const following = copy.follow(stop.signal)
  await client.call('Lease/LeaseRevoke', [messages.leaseRequest, messages.headerOnly], { id: 72n })
  await client.call('KV/DeleteRange', [messages.deleteRequest, messages.deleteResponse], { key: Buffer.from('plain') })
  const count = () =>
    client.call('KV/Range', [messages.rangeRequest, messages.rangeResponse], { key: Buffer.from('renewed') })
  while ((await count()).count > 0) await new Promise(resolve => setTimeout(resolve, 50))
  stop.abort()
  await following
  t.equal(copy.changes, 4)
  t.equal((await store.db.get('moved'))?.value, 'new')
  t.equal((await store.db.get('renewed'))?.value, 'old')
  t.equal(await store.db.get('revoked'), null, 'a revoked lease deletes its keys at once')
  t.equal(await store.db.get('plain'), null)
})

t.test('a revoked lease deletes its keys also after an outage of the store', async t => {
  const { client } = await startEtcdNode(t)
  const { store } = await startEtcdNode(t)
  const id = 72n
  await client.call('Lease/LeaseGrant', [messages.grantRequest, messages.grantResponse], { id, ttl: 8 })
  const put = { key: Buffer.from('revoked'), lease: id }
  await client.call('KV/Put', [messages.putRequest, messages.putResponse], put)
  const db = connect([store.address], { valueEncoding: 'bytes' })
  t.teardown(() => db.close())
  const copy = new EtcdImporter(client, db)
  await copy.copy(new AbortController().signal)
  const txn = db.txn.bind(db)
  db.txn = () => {
    throw new StrettoError('UNAVAILABLE', 'no node answers')
  }
  const call = client.call.bind(client)
  const checked = new Promise<void>(resolve => {
    client.call = async (path, types, request) => {
      const answer = await call(path, types, request)
      if (path === 'Lease/LeaseTimeToLive') resolve()
      return answer
    }
  })
  const stop = new AbortController()
  const following = copy.follow(stop.signal)
  await call('Lease/LeaseRevoke', [messages.leaseRequest, messages.headerOnly], { id })
  // Now the copy knows that the lease has ended.
  await checked
  db.txn = txn
  while (copy.changes === 0) await new Promise(resolve => setTimeout(resolve, 20))
  t.equal(await store.db.get('revoked'), null)
  stop.abort()
  await following
})

t.test('leases whose copies end during a long copy keep their keys', async t => {
  const { client } = await startEtcdNode(t)
  const { store } = await startEtcdNode(t)
  const grant = (id: bigint, ttl: number) =>
    client.call('Lease/LeaseGrant', [messages.grantRequest, messages.grantResponse], { id, ttl })
  const put = (key: string, lease = 0n) =>
    client.call('KV/Put', [messages.putRequest, messages.putResponse], { key: Buffer.from(key), lease })
  await Promise.all([grant(71n, 600), grant(72n, 2)])
  const keepAlive = { id: 72n }
  const renewals = client.stream('Lease/LeaseKeepAlive', [messages.leaseRequest, messages.keepAliveResponse])
  const renewing = setInterval(() => renewals.send(keepAlive), 200)
  t.teardown(() => clearInterval(renewing))
  await Promise.all([put('a', 71n), put('b', 72n), put('z', 71n)])
  await Promise.all(Array.from({ length: 100 }, (_, at) => put(`k/${at}`)))

  const db = connect([store.address], { valueEncoding: 'bytes' })
  t.teardown(() => db.close())
  const call = client.call.bind(client)
  let isHeld = false
  client.call = async (path, types, request) => {
    // Before the second page, one copied lease ends, and the time of the other one passes.
    if (path === 'KV/Range' && !isHeld && (await db.get('a')) !== null) {
      isHeld = true
      await db.leases.revoke(71)
      await new Promise(resolve => setTimeout(resolve, 2_500))
    }
    return call(path, types, request)
  }
  const copy = new EtcdImporter(client, db)
  await copy.copy(new AbortController().signal)
  t.equal(await db.count({ prefix: '' }), 103)
  t.equal((await db.get('a'))?.leaseId, 71)
  t.equal((await db.get('b'))?.leaseId, 72)
  t.equal((await db.get('z'))?.leaseId, 71)
})

t.test('a member of etcd without a leader is passed over', async t => {
  const isolated = await startWithoutLeader(t)
  const source = await startEtcdNode(t)
  const target = await startEtcdNode(t)
  await source.store.db.put('k', 'v')
  const endpoints = ['--endpoints', target.store.address, '-o', 'json']
  const from = `${isolated.address},${source.store.address}`
  const { out, err } = await runCli(['import', '--from-etcd', from, ...endpoints])
  t.match(JSON.parse(out || err), { keys: 1 })
  const { err: refusal } = await runCli(['import', '--from-etcd', isolated.address, ...endpoints])
  t.match(refusal, /no endpoint of etcd answers: .*no leader/)
})

/** An etcd with a user and no keys. Its watch reports what `change` puts, and its tokens are valid until `expire`. */
async function startEtcdWithUser(t: Pick<Test, 'teardown'>) {
  const state = { password: 'secret', logins: 0, token: '' }
  const events: { readonly type: number; readonly kv: Partial<messages.KeyValue> }[] = []
  let report = (): void => {}
  const header = () => ({ revision: 1 + events.length })
  const { nothing } = messages
  const calls: EtcdMethods = {
    'Auth/Authenticate': unary(messages.authenticateRequest, messages.authenticateResponse, async ({ password }) => {
      if (password !== state.password) throw knownError('invalidArgument', 'authentication failed')
      state.token = `token-${++state.logins}`
      return { token: state.token }
    }),
    'Maintenance/Status': unary(nothing, messages.statusResponse, async () => ({})),
    'Lease/LeaseLeases': unary(nothing, messages.leasesResponse, async () => ({})),
    'Lease/LeaseTimeToLive': unary(messages.timeToLiveRequest, messages.timeToLiveResponse, async () => {
      return { ttl: 600, grantedTtl: 600 }
    }),
    'KV/Range': unary(messages.rangeRequest, messages.rangeResponse, async () => ({ header: header() })),
    'Watch/Watch': streaming(messages.watchRequest, messages.watchResponse, async (requests, send, { signal }) => {
      for await (const { create } of requests) {
        for (let next = create!.startRevision! - 2; !signal.aborted; next++) {
          while (next >= events.length) await new Promise<void>(resolve => (report = resolve))
          await send({ events: [events[next]!] })
        }
      }
    })
  }
  const server = new GrpcServer(
    {
      async find(name, { headers }) {
        if (name !== 'Auth/Authenticate' && headers.authorization !== state.token)
          throw knownError('unauthenticated', 'invalid auth token')
        return calls[name]!
      }
    },
    () => true,
    60_000,
    new RequestMemory(realEnv())
  )
  const listener = createServer({ allowHalfOpen: true }, socket => server.accept(socket))
  listener.listen(0, '127.0.0.1')
  await once(listener, 'listening')
  t.teardown(() => {
    server.close()
    listener.close()
  })
  const change = (key: string, lease: bigint): void => {
    const modRevision = 2 + events.length
    events.push({ type: 0, kv: { key: Buffer.from(key), value: Buffer.from('x'), modRevision, lease } })
    report()
  }
  const expire = (): void => void (state.token = 'none')
  return { state, change, expire, address: `127.0.0.1:${(listener.address() as AddressInfo).port}` }
}

t.test('an expired login is renewed, as long as etcd accepts the password', async t => {
  const etcd = await startEtcdWithUser(t)
  const { store } = await startEtcdNode(t)
  const words = ['import', '--from-etcd', etcd.address, '--follow', '--endpoints', store.address, '-o', 'json']
  const env = { ...process.env, ETCDCTL_USER: 'root', ETCDCTL_PASSWORD: 'secret' }
  const command = spawn(process.execPath, [builtProgram, ...words], { env, stdio: ['ignore', 'pipe', 'pipe'] })
  t.teardown(() => command.kill('SIGKILL'))
  const complaint = command.stderr.toArray()
  await once(command.stdout, 'data')
  etcd.expire()
  etcd.change('first', 7n)
  while ((await store.db.get('first')) === null) await new Promise(resolve => setTimeout(resolve, 50))
  t.equal(etcd.state.logins, 2)
  etcd.state.password = 'changed'
  etcd.expire()
  etcd.change('second', 8n)
  t.strictSame(await once(command, 'exit'), [5, null])
  t.match(Buffer.concat(await complaint).toString(), /: no endpoint of etcd answers: .*authentication failed\n$/)
})

t.test('an endpoint that does not answer is named in one line', async t => {
  const [port] = await freePorts(1)
  const words = [builtProgram, 'import', '--from-etcd', `127.0.0.1:${port}`]
  await t.rejects(promisify(execFile)(process.execPath, words), {
    code: 5,
    message: /no endpoint of etcd answers: http:\/\/127\.0\.0\.1:\d+: .*ECONNREFUSED/
  })
})

async function untilServing(url: string): Promise<void> {
  for (;;) {
    const response = await fetch(`${url}/health`).catch(() => null)
    if (response?.ok === true) return
    await new Promise(resolve => setTimeout(resolve, 50))
  }
}
