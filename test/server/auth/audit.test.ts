// The audit log names each change with its address and revision, and never a whole key.
import { join } from 'node:path'
import { t } from 'tap'
import { freePorts } from '../../../bin/support/cluster/local-cluster.ts'
import { cmp, op } from '../../../lib/client/client.ts'
import { startStore } from '../../../lib/embedded/embed.ts'
import { GrpcClient } from '../../../lib/etcd/import/grpc-client.ts'
import { putRequest, putResponse, txnRequest, txnResponse } from '../../../lib/etcd/wire/messages.ts'
import { firstRevisionOf } from '../../../lib/node/run/write-outcome.ts'
import { writeWriteReply } from '../../../lib/protocol/client.ts'
import { writeStageTimings } from '../../../lib/protocol/timings.ts'
import { NodeWithUsers } from '../../helpers/cluster/node-with-users.ts'

interface Line {
  readonly event?: string
  readonly address?: string
  readonly action?: string
  readonly target?: string
  readonly role?: string
  readonly revision?: number
  readonly refused?: string | null
}

/** What the events say of requests for keys. */
function summaryOf(lines: readonly Line[]): string[] {
  return lines
    .filter(({ event, action }) => event === 'audit' && /^(get|put|delete|request|\/.*)$/.test(action!))
    .map(({ address, action, target, refused }) => `${address} ${action} ${target} ${refused}`)
}

t.test('a request for a key over HTTP is one event with its address', async t => {
  const harness = await NodeWithUsers.start(t, { audit: 'writes' })
  const login = `Basic ${Buffer.from('eve:pass:word').toString('base64')}`
  const ask = async (method: string, path: string, authorization?: string): Promise<number> =>
    (await harness.get(`/v1/kv/${path}`, authorization, method)).status
  harness.lines.length = 0
  t.equal(await ask('PUT', 'a/secret-1', login), 200)
  t.equal(await ask('PUT', 'a/secret-1?if-revision=1', login), 409)
  t.equal(await ask('GET', 'a/secret-1', login), 200)
  t.equal(await ask('DELETE', 'a/secret-1', login), 200)
  t.equal(await ask('GET', 'b/c/secret-2', login), 403)
  t.equal(await ask('PUT', 'b%2Fc%2Fsecret-2', login), 403)
  t.equal(await ask('PUT', 'b/c%2Fsecret-3?if-revision=1'), 401)
  t.equal(await ask('GET', '%x/secret-4'), 401)
  t.same(summaryOf(harness.lines), [
    '127.0.0.1 put a/ null',
    '127.0.0.1 put a/ CONDITION_FAILED',
    '127.0.0.1 delete a/ null',
    '127.0.0.1 get b/c/ PERMISSION_DENIED',
    '127.0.0.1 put b/c/ PERMISSION_DENIED',
    '127.0.0.1 /v1/kv/ b/c/ UNAUTHENTICATED',
    '127.0.0.1 /v1/kv/  UNAUTHENTICATED'
  ])
  t.notMatch(JSON.stringify(harness.lines), /secret-/)
})

t.test('by default only what a user may not do is an event', async t => {
  const harness = await NodeWithUsers.start(t)
  const login = `Basic ${Buffer.from('eve:pass:word').toString('base64')}`
  for (const path of ['a/x', 'a/x?if-revision=1', 'b/x']) await harness.get(`/v1/kv/${path}`, login, 'PUT')
  t.same(summaryOf(harness.lines), ['127.0.0.1 put b/ PERMISSION_DENIED'])
})

t.test('a write over HTTP is an event of the node that was asked', async t => {
  const directory = t.testdir({})
  const ports = await freePorts(3)
  const cluster = Object.fromEntries(ports.map((port, at) => [`n${at + 1}`, `127.0.0.1:${port}`]))
  const lines: Record<string, Line[]> = {}
  const logOf = (id: string) => {
    const own: Line[] = []
    lines[id] = own
    const log = (line: Line): void => void own.push(line)
    return { info: log, warn: log, error: log, fatal: log }
  }
  const stores = await Promise.all(
    Object.keys(cluster).map(id =>
      startStore({ id, cluster, thread: false, dataDir: join(directory, id), audit: 'writes', log: logOf(id) })
    )
  )
  t.teardown(() => Promise.all(stores.map(store => store.stop())))
  await Promise.all(stores.map(store => store.ready()))
  for (const [id, address] of Object.entries(cluster)) {
    t.equal((await fetch(`http://${address}/v1/kv/${id}/x`, { method: 'PUT', body: '1' })).status, 200)
  }
  for (const id of Object.keys(cluster)) {
    // The leader can also report a write that came through another node, with the port of that node.
    const asked = summaryOf(lines[id]!).filter(line => !line.startsWith('127.0.0.1:'))
    t.same(asked, [`127.0.0.1 put ${id}/ null`])
  }
})

t.test('each prefix that a write has changed is an event with the revision, and nothing else is', async t => {
  const [port] = await freePorts(1)
  const address = `127.0.0.1:${port}`
  const lines: Line[] = []
  const record = (line: Line): void => void (line.event === 'audit' && lines.push(line))
  const log = { info: record, warn: record, error: record, fatal: record }
  const cluster = { n1: address }
  const options = { id: 'n1', cluster, thread: false, etcdApi: true, audit: 'writes', log } as const
  const store = await startStore({ ...options, dataDir: t.testdir({}) })
  t.teardown(() => store.stop())
  await store.ready()
  const { db } = store
  const changes = (): string[] => lines.splice(0).map(line => `${line.action} ${line.target} ${line.revision}`)

  const [first, second] = await Promise.all([db.put('a/secret', '1'), db.put('b/secret', '1')])
  t.strictSame(changes(), [`put a/ ${first.revision}`, `put b/ ${second.revision}`])

  const { revision } = await db
    .txn()
    .if(cmp('a/secret').value.eq('other'))
    .then(op.put('skipped/secret', ''))
    .else(
      op.get('read/secret'),
      op.delete('absent/secret'),
      op.put('c/1', ''),
      op.put('c/2', ''),
      op.delete('b/secret')
    )
    .commit()
  t.strictSame(changes(), [`txn c/ ${revision}`, `txn b/ ${revision}`])

  await db.txn().if(cmp('a/secret').value.eq('other')).then(op.put('skipped/secret', '')).commit()
  await Promise.all([db.delete('absent/secret'), db.deleteRange({ prefix: 'absent/' }), db.max('a/secret', 0)])
  await fetch(`http://${address}/v1/kv/absent/secret`, { method: 'DELETE' })
  t.strictSame(changes(), [])

  await fetch(`http://${address}/v1/kv/http/secret`, { method: 'PUT', body: '1' })
  t.strictSame(changes(), [`put http/ ${revision + 1}`])

  const lease = await db.lease({ ttl: '1h' })
  await db.put('leased/secret', '', { lease })
  await lease.revoke()
  t.strictSame(changes(), ['grant  undefined', `put leased/ ${revision + 2}`, `revoke  ${revision + 3}`])

  const etcd = new GrpcClient(`http://${address}`)
  const put = (key: string) => ({ key: Buffer.from(key), value: Buffer.from('secret') })
  await etcd.call('KV/Put', [putRequest, putResponse], put('etcd/secret'))
  await etcd.call('KV/Txn', [txnRequest, txnResponse], {
    success: [{ put: put('d/secret') }, { put: put('e/secret') }],
    failure: [{ put: put('skipped/secret') }]
  })
  etcd.close()
  t.strictSame(changes(), [`put etcd/ ${revision + 4}`, `txn d/ ${revision + 5}`, `txn e/ ${revision + 5}`])
})

t.test('a write that a follower has forwarded has its revision too', async t => {
  const frame = writeWriteReply({ number: 1, term: 1, index: 9, revision: 7, each: null })
  const timings = writeStageTimings({ number: 1, of: 'write', stagesMs: [1] })
  for (const bytes of [frame, Buffer.concat([timings, frame])]) t.equal(firstRevisionOf({ kind: 'relayed', bytes }), 7)
})

t.test('the grant of a role names the role', async t => {
  const { lines } = await NodeWithUsers.start(t)
  const grants = (lines as Line[]).filter(({ action }) => action === 'user grant-role')
  t.match(grants[0], { target: 'eve', role: 'own' })
})
