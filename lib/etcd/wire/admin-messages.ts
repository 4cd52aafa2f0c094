// The messages of etcd's Cluster, Maintenance and Auth services, with the field numbers of its protobuf definitions.
import { header, member } from './messages.ts'
import { bool, bytes, choice, id, int, int32, list, named, one, ProtobufMessage, text } from './protobuf.ts'

export const memberAddRequest = new ProtobufMessage(() => ({
  peerUrls: named('peerURLs', list(text(1))),
  isLearner: named('isLearner', bool(2))
}))
export const memberAddResponse = new ProtobufMessage(() => ({
  header: one(1, header),
  member: one(2, member),
  members: list(one(3, member))
}))
/** The request of MemberRemove and MemberPromote. */
export const memberRequest = new ProtobufMessage(() => ({ id: named('ID', id(1)) }))
export const memberUpdateRequest = new ProtobufMessage(() => ({
  id: named('ID', id(1)),
  peerUrls: named('peerURLs', list(text(2)))
}))

const alarms = ['NONE', 'NOSPACE', 'CORRUPT'] as const
export const alarmRequest = new ProtobufMessage(() => ({
  action: choice(1, ['GET', 'ACTIVATE', 'DEACTIVATE']),
  memberId: named('memberID', id(2)),
  alarm: choice(3, alarms)
}))
const alarmMember = new ProtobufMessage(() => ({ memberId: named('memberID', id(1)), alarm: choice(2, alarms) }))
export const alarmResponse = new ProtobufMessage(() => ({ header: one(1, header), alarms: list(one(2, alarmMember)) }))
export const hashKvRequest = new ProtobufMessage(() => ({ revision: int(1) }))
/** The response of HashKV, and of Hash, which sets only the first two fields. */
export const hashResponse = new ProtobufMessage(() => ({
  header: one(1, header),
  hash: int32(2),
  compactRevision: int(3),
  hashRevision: int(4)
}))
export const snapshotResponse = new ProtobufMessage(() => ({
  header: one(1, header),
  remainingBytes: int(2),
  blob: bytes(3)
}))
export const moveLeaderRequest = new ProtobufMessage(() => ({ targetId: named('targetID', id(1)) }))

export const authStatusResponse = new ProtobufMessage(() => ({
  header: one(1, header),
  enabled: bool(2),
  authRevision: named('authRevision', int(3))
}))
export const userAddRequest = new ProtobufMessage(() => ({
  name: text(1),
  password: text(2),
  options: one(3, new ProtobufMessage(() => ({ noPassword: bool(1) })))
}))
/** The request of UserGet, UserDelete and RoleAdd. */
export const nameRequest = new ProtobufMessage(() => ({ name: text(1) }))
/** The request of RoleGet and RoleDelete. */
export const roleRequest = new ProtobufMessage(() => ({ role: text(1) }))
export const passwordRequest = new ProtobufMessage(() => ({ name: text(1), password: text(2) }))
export const userGrantRequest = new ProtobufMessage(() => ({ user: text(1), role: text(2) }))
export const userRevokeRequest = new ProtobufMessage(() => ({ name: text(1), role: text(2) }))
export const userResponse = new ProtobufMessage(() => ({ header: one(1, header), roles: list(text(2)) }))
export const userListResponse = new ProtobufMessage(() => ({ header: one(1, header), users: list(text(2)) }))
/** The number of each access is its position. */
export const accessNames = ['READ', 'WRITE', 'READWRITE'] as const
export const permission = new ProtobufMessage(() => ({
  permType: named('permType', choice(1, accessNames)),
  key: bytes(2),
  rangeEnd: bytes(3)
}))
export const roleGrantRequest = new ProtobufMessage(() => ({ name: text(1), perm: one(2, permission) }))
export const roleRevokeRequest = new ProtobufMessage(() => ({ role: text(1), key: bytes(2), rangeEnd: bytes(3) }))
export const roleResponse = new ProtobufMessage(() => ({ header: one(1, header), perm: list(one(2, permission)) }))
