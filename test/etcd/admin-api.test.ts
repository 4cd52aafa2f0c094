// etcd's services about the cluster: members, maintenance, users and roles.
import { createHash } from 'node:crypto'
import { t } from 'tap'
import * as admin from '../../lib/etcd/wire/admin-messages.ts'
import * as messages from '../../lib/etcd/wire/messages.ts'
import type { ProtobufMessage } from '../../lib/etcd/wire/protobuf.ts'

import { bytes, startEtcdNode, textOf } from './etcd-node.ts'

const { store, client } = await startEtcdNode(t)

const { nothing, headerOnly } = messages

t.test('maintenance: alarms, hashes, defragmentation, leadership and downgrades', async t => {
  t.strictSame((await client.call('Maintenance/Alarm', [admin.alarmRequest, admin.alarmResponse], {})).alarms, [])
  await client.call('Maintenance/Defragment', [nothing, headerOnly], {})
  const { revision } = await store.db.put('hashed', 'x')
  const hash = () => client.call('Maintenance/HashKV', [admin.hashKvRequest, admin.hashResponse], { revision })
  const first = await hash()
  t.match(first, { hashRevision: revision, compactRevision: -1 })
  await store.db.put('hashed', 'y')
  t.equal((await hash()).hash, first.hash, 'the same of the same revision')
  const now = await client.call('Maintenance/Hash', [nothing, admin.hashResponse], {})
  t.not(now.hash, first.hash)
  const move = client.call('Maintenance/MoveLeader', [admin.moveLeaderRequest, headerOnly], { targetId: 7n })
  await t.rejects(move, { code: 9, message: 'etcdserver: bad leader transferee' })
  const downgrade = client.call('Maintenance/Downgrade', [nothing, headerOnly], {})
  await t.rejects(downgrade, { code: 12, message: /earlier release/ })
})

t.test('a snapshot has the form that etcdctl checks, and is a backup of the store', async t => {
  const stream = client.stream('Maintenance/Snapshot', [nothing, admin.snapshotResponse])
  stream.send({})
  stream.end()
  const pieces: Uint8Array[] = []
  let left = Number.POSITIVE_INFINITY
  while (left > 0 || pieces.at(-1)!.length !== 32) {
    const { blob, remainingBytes } = await stream.next()
    t.ok(remainingBytes <= left)
    left = remainingBytes
    pieces.push(blob)
  }
  const file = Buffer.concat(pieces)
  t.equal(file.length % 512, 32)
  t.strictSame(file.subarray(-32), createHash('sha256').update(file.subarray(0, -32)).digest())
  t.equal(file.subarray(0, 8).toString(), 'STRETTOB')
})

t.test('members have numbers, and a new one must request to join', async t => {
  const { members } = await client.call('Cluster/MemberList', [nothing, messages.memberListResponse], {})
  t.match(members, [{ name: 'n1', isLearner: false }])
  const add = [admin.memberAddRequest, admin.memberAddResponse] as const
  client.metadata = { 'grpc-timeout': '1S' }
  const absent = client.call('Cluster/MemberAdd', add, { peerUrls: ['http://127.0.0.1:1'] })
  await t.rejects(absent, { code: 9, message: /127\.0\.0\.1:1 asks to join: start it with/ })
  client.metadata = {}
  await t.rejects(client.call('Cluster/MemberAdd', add, { peerUrls: members[0]!.peerUrls! }), {
    code: 9,
    message: 'etcdserver: Peer URLs already exists'
  })
  const one = [admin.memberRequest, messages.memberListResponse] as const
  await t.rejects(client.call('Cluster/MemberRemove', one, { id: 7n }), {
    code: 5,
    message: 'etcdserver: member not found'
  })
  await t.rejects(client.call('Cluster/MemberRemove', one, { id: members[0]!.id! }), { code: 9, message: /last voter/ })
  await t.rejects(client.call('Cluster/MemberPromote', one, { id: members[0]!.id! }), { code: 9, message: /learner/ })
  const update = client.call('Cluster/MemberUpdate', [admin.memberUpdateRequest, messages.memberListResponse], {})
  await t.rejects(update, { code: 12, message: /--advertise/ })
})

t.test('users and roles are added, granted, listed, and refused with the error texts of etcd', async t => {
  const call = <Request extends object, Response extends object>(
    name: string,
    types: readonly [ProtobufMessage<Request>, ProtobufMessage<Response>],
    value: Partial<Request>
  ) => client.call(`Auth/${name}`, types, value)
  const add = [admin.userAddRequest, headerOnly] as const
  const name = [admin.nameRequest, headerOnly] as const
  await call('UserAdd', add, { name: 'ada', password: 'secret' })
  await t.rejects(call('UserAdd', add, { name: 'ada', password: 'x' }), {
    code: 9,
    message: /user name already exists/
  })
  await t.rejects(call('UserAdd', add, { password: 'x' }), { code: 3, message: 'etcdserver: user name is empty' })
  await call('RoleAdd', name, { name: 'root' })
  await call('RoleAdd', name, { name: 'reader' })
  await t.rejects(call('RoleAdd', name, { name: 'reader' }), { code: 9, message: /role name already exists/ })
  const grant = [admin.userGrantRequest, headerOnly] as const
  await call('UserGrantRole', grant, { user: 'ada', role: 'reader' })
  await t.rejects(call('UserGrantRole', grant, { user: 'bob', role: 'reader' }), { code: 9, message: /user name not/ })
  await t.rejects(call('UserGrantRole', grant, { user: 'ada', role: 'none' }), { code: 9, message: /role name not/ })
  const permissions = [
    { permType: 2, key: bytes('a/'), rangeEnd: bytes('a0') },
    { permType: 1, key: bytes('b') },
    { permType: 0, key: bytes('c'), rangeEnd: new Uint8Array(1) }
  ]
  for (const perm of permissions) {
    await call('RoleGrantPermission', [admin.roleGrantRequest, headerOnly], { name: 'reader', perm })
  }
  const { perm } = await call('RoleGet', [admin.roleRequest, admin.roleResponse], { role: 'reader' })
  t.strictSame(
    perm.map(({ permType, key, rangeEnd }) => [permType, textOf(key), textOf(rangeEnd)]),
    permissions.map(({ permType, key, rangeEnd }) => [permType, textOf(key), textOf(rangeEnd)])
  )
  const revoke = [admin.roleRevokeRequest, headerOnly] as const
  await call('RoleRevokePermission', revoke, { role: 'reader', key: bytes('b') })
  await t.rejects(call('RoleRevokePermission', revoke, { role: 'reader', key: bytes('b') }), {
    code: 9,
    message: 'etcdserver: permission is not granted to the role'
  })
  t.strictSame((await call('UserGet', [admin.nameRequest, admin.userResponse], { name: 'ada' })).roles, ['reader'])
  t.strictSame((await call('UserList', [nothing, admin.userListResponse], {})).users, ['ada'])
  t.strictSame((await call('RoleList', [nothing, admin.userResponse], {})).roles, ['root', 'reader'])
  await t.rejects(call('AuthEnable', [nothing, headerOnly], {}), { code: 9, message: /root user does not have root/ })
  t.match(await call('AuthStatus', [nothing, admin.authStatusResponse], {}), { enabled: false })
  await call('RoleDelete', [admin.roleRequest, headerOnly], { role: 'reader' })
  await call('UserDelete', name, { name: 'ada' })
  await t.rejects(call('UserDelete', name, { name: 'ada' }), { code: 9, message: 'etcdserver: user name not found' })
})
