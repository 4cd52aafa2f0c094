// What clients of etcd's API and of HTTP notice of indexes.

import { t } from 'tap'
import { op } from '../../lib/client/client.ts'
import { grpcCode } from '../../lib/etcd/errors.ts'
import { etcdVersion } from '../../lib/etcd/node-view.ts'
import { roleRequest, roleResponse, roleRevokeRequest } from '../../lib/etcd/wire/admin-messages.ts'
import * as messages from '../../lib/etcd/wire/messages.ts'
import { EtcdImporter, hasOrderedProgress } from '../../lib/import/etcd-import.ts'
import {
  account,
  binaryOf,
  checkedIndexes,
  declareIndex,
  emailsIn,
  putAccounts
} from '../helpers/cluster/indexed-accounts.ts'
import { bytes, startEtcdNode, textOf } from './etcd-node.ts'

const { store, client } = await startEtcdNode(t)
const { db } = store
const allKeys = { key: new Uint8Array(1), rangeEnd: new Uint8Array(1) }
const put = (key: string, value: string) =>
  client.call('KV/Put', [messages.putRequest, messages.putResponse], { key: bytes(key), value: bytes(value) })

t.test('a watch of all keys passes the steps of a build, and a range has only records', async t => {
  const last = await putAccounts(db, 'a/', { a: '1', b: '2', c: '3' })
  const watch = client.stream('Watch/Watch', [messages.watchRequest, messages.watchResponse])
  watch.send({ create: allKeys })
  t.match(await watch.next(), { created: true })
  await declareIndex(db, 'a/', { stepWork: 1 })
  await checkedIndexes(db)
  watch.send({ progress: {} })
  t.match(await watch.next(), { header: { revision: last + 3 }, events: { length: 0 } })
  await put('a/d', account('4'))
  t.same(
    (await watch.next()).events.map(({ kv }) => textOf(kv!.key)),
    ['a/d']
  )
  watch.cancel()
  t.match(await client.call('KV/Range', [messages.rangeRequest, messages.rangeResponse], allKeys), { count: 4 })
})

t.test('a refusal gives its reason, with a status that clients do not retry', async t => {
  const message = /'a\/e' would have the same values as another record in the unique index 1 \(email;/
  await t.rejects(put('a/e', account('4')), { code: grpcCode.invalidArgument, message })
  const response = await fetch(`http://${store.address}/v1/kv/a/e`, { method: 'PUT', body: account('4') })
  t.equal(response.status, 400)
  t.match(await response.json(), { error: message, code: 'BAD_REQUEST', reason: 'not-unique', fate: 'not-applied' })
  await declareIndex(db, 'tags/', { field: 'tags.[]', unique: false })
  const oversized = JSON.stringify({ tags: Array.from({ length: 300 }, (_, at) => at) })
  await t.rejects(put('tags/1', oversized), { code: grpcCode.invalidArgument, message: /is too large for index 2/ })
})

t.test('the permission to index appears as no other permission, and outlasts their revocation', async t => {
  await db.auth.addRole('app')
  await db.auth.grantPermission('app', 'index', { prefix: 'a/' })
  await db.auth.grantPermission('app', 'write', { prefix: 'a/' })
  const { perm } = await client.call('Auth/RoleGet', [roleRequest, roleResponse], { role: 'app' })
  t.same(
    perm.map(({ permType }) => permType),
    [1]
  )
  await client.call('Auth/RoleRevokePermission', [roleRevokeRequest, messages.nothing], {
    role: 'app',
    key: bytes('a/'),
    rangeEnd: bytes('a0')
  })
  t.same((await db.auth.role('app'))!.permissions, [{ access: 'index', prefix: 'a/' }])
})

t.test('an import from etcd exchanges unique values, and ends at a duplicate', async t => {
  const source = await startEtcdNode(t)
  await putAccounts(source.store.db, 'a/', { a: '2', b: '1' })
  const importer = new EtcdImporter(source.client, binaryOf(db))
  await importer.copy(new AbortController().signal)
  t.match(await emailsIn(db, 'a/'), { a: '2', b: '1' })
  await source.store.db
    .txn()
    .then(op.put('a/a', account('1')), op.put('a/b', account('2')))
    .commit()
  await importer.follow(AbortSignal.abort())
  t.match(await emailsIn(db, 'a/'), { a: '1', b: '2' })
  await putAccounts(source.store.db, 'a/', { twin: '1' })
  await t.rejects(importer.follow(AbortSignal.abort()), { message: /^the copy is incomplete: 'a\/twin' would have/ })
})

t.test('an import ends although the last revisions of its source are steps of a build', async t => {
  const source = await startEtcdNode(t)
  const importer = new EtcdImporter(source.client, binaryOf(db))
  await importer.copy(new AbortController().signal)
  const last = await putAccounts(source.store.db, 'built/', { a: '1' })
  await declareIndex(source.store.db, 'built/')
  await importer.follow(AbortSignal.abort())
  t.same([await emailsIn(db, 'built/'), importer.revision], [{ a: '1' }, last + 1])
})

t.test('an import asks for no progress where the answer can overtake events', async t => {
  const versions = ['', '3.4.20', '3.5.7', etcdVersion, '3.10.0']
  t.same(versions.filter(hasOrderedProgress), [etcdVersion, '3.10.0'])
})
