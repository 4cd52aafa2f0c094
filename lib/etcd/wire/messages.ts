// The messages of etcd's v3 API, with the field numbers of its protobuf definitions.
import { bool, bytes, choice, id, int, int64, list, named, one, ProtobufMessage, text } from './protobuf.ts'

export type ValueOf<M> = M extends ProtobufMessage<infer T> ? T : never

export const header = new ProtobufMessage(() => ({
  clusterId: id(1),
  memberId: id(2),
  revision: int(3),
  raftTerm: int(4)
}))
export type Header = ValueOf<typeof header>

export const keyValue = new ProtobufMessage(() => ({
  key: bytes(1),
  createRevision: int(2),
  modRevision: int(3),
  version: int(4),
  value: bytes(5),
  lease: int64(6)
}))
export type KeyValue = ValueOf<typeof keyValue>

export const rangeRequest = new ProtobufMessage(() => ({
  key: bytes(1),
  rangeEnd: bytes(2),
  limit: int(3),
  revision: int(4),
  sortOrder: choice(5, ['NONE', 'ASCEND', 'DESCEND']),
  sortTarget: choice(6, ['KEY', 'VERSION', 'CREATE', 'MOD', 'VALUE']),
  serializable: bool(7),
  keysOnly: bool(8),
  countOnly: bool(9),
  minModRevision: int(10),
  maxModRevision: int(11),
  minCreateRevision: int(12),
  maxCreateRevision: int(13)
}))
export type RangeRequest = ValueOf<typeof rangeRequest>
export const rangeResponse = new ProtobufMessage(() => ({
  header: one(1, header),
  kvs: list(one(2, keyValue)),
  more: bool(3),
  count: int(4)
}))

export const rangeStreamResponse = new ProtobufMessage(() => ({ rangeResponse: one(1, rangeResponse) }))

export const putRequest = new ProtobufMessage(() => ({
  key: bytes(1),
  value: bytes(2),
  lease: int64(3),
  prevKv: bool(4),
  ignoreValue: bool(5),
  ignoreLease: bool(6)
}))
export type PutRequest = ValueOf<typeof putRequest>
export const putResponse = new ProtobufMessage(() => ({ header: one(1, header), prevKv: one(2, keyValue) }))

export const deleteRequest = new ProtobufMessage(() => ({ key: bytes(1), rangeEnd: bytes(2), prevKv: bool(3) }))
export type DeleteRequest = ValueOf<typeof deleteRequest>
export const deleteResponse = new ProtobufMessage(() => ({
  header: one(1, header),
  deleted: int(2),
  prevKvs: list(one(3, keyValue))
}))

/** A comparison. Among the operands 4 to 8, only the one that `target` names is set. */
export const compare = new ProtobufMessage(() => ({
  result: choice(1, ['EQUAL', 'GREATER', 'LESS', 'NOT_EQUAL']),
  target: choice(2, ['VERSION', 'CREATE', 'MOD', 'VALUE', 'LEASE']),
  key: bytes(3),
  version: int(4),
  createRevision: int(5),
  modRevision: int(6),
  value: bytes(7),
  lease: int64(8),
  rangeEnd: bytes(64)
}))
export type EtcdCompare = ValueOf<typeof compare>

/** Exactly one of them is set. */
export interface RequestOp {
  readonly range: Partial<RangeRequest> | null
  readonly put: Partial<PutRequest> | null
  readonly deleteRange: Partial<DeleteRequest> | null
  readonly txn: Partial<TxnRequest> | null
}
export interface TxnRequest {
  readonly compare: readonly Partial<EtcdCompare>[]
  readonly success: readonly Partial<RequestOp>[]
  readonly failure: readonly Partial<RequestOp>[]
}
const requestOp: ProtobufMessage<RequestOp> = new ProtobufMessage<RequestOp>(() => ({
  range: named('request_range', one(1, rangeRequest)),
  put: named('request_put', one(2, putRequest)),
  deleteRange: named('request_delete_range', one(3, deleteRequest)),
  txn: named('request_txn', one(4, txnRequest))
}))
export const txnRequest: ProtobufMessage<TxnRequest> = new ProtobufMessage<TxnRequest>(() => ({
  compare: list(one(1, compare)),
  success: list(one(2, requestOp)),
  failure: list(one(3, requestOp))
}))

export interface ResponseOp {
  readonly range: Partial<ValueOf<typeof rangeResponse>> | null
  readonly put: Partial<ValueOf<typeof putResponse>> | null
  readonly deleteRange: Partial<ValueOf<typeof deleteResponse>> | null
  readonly txn: Partial<TxnResponse> | null
}
export interface TxnResponse {
  readonly header: Partial<Header> | null
  readonly succeeded: boolean
  readonly responses: readonly Partial<ResponseOp>[]
}
const responseOp: ProtobufMessage<ResponseOp> = new ProtobufMessage<ResponseOp>(() => ({
  range: named('response_range', one(1, rangeResponse)),
  put: named('response_put', one(2, putResponse)),
  deleteRange: named('response_delete_range', one(3, deleteResponse)),
  txn: named('response_txn', one(4, txnResponse))
}))
export const txnResponse: ProtobufMessage<TxnResponse> = new ProtobufMessage<TxnResponse>(() => ({
  header: one(1, header),
  succeeded: bool(2),
  responses: list(one(3, responseOp))
}))

export const compactRequest = new ProtobufMessage(() => ({ revision: int(1), physical: bool(2) }))
export const headerOnly = new ProtobufMessage(() => ({ header: one(1, header) }))
export const nothing = new ProtobufMessage<object>(() => ({}))

export const grantRequest = new ProtobufMessage(() => ({ ttl: named('TTL', int(1)), id: named('ID', int64(2)) }))
export const grantResponse = new ProtobufMessage(() => ({
  header: one(1, header),
  id: named('ID', int64(2)),
  ttl: named('TTL', int(3)),
  error: text(4)
}))
export const leaseRequest = new ProtobufMessage(() => ({ id: named('ID', int64(1)) }))
export const keepAliveResponse = new ProtobufMessage(() => ({
  header: one(1, header),
  id: named('ID', int64(2)),
  ttl: named('TTL', int(3))
}))
export const timeToLiveRequest = new ProtobufMessage(() => ({ id: named('ID', int64(1)), keys: bool(2) }))
export const timeToLiveResponse = new ProtobufMessage(() => ({
  header: one(1, header),
  id: named('ID', int64(2)),
  ttl: named('TTL', int(3)),
  grantedTtl: named('grantedTTL', int(4)),
  keys: list(bytes(5))
}))
export const leasesResponse = new ProtobufMessage(() => ({
  header: one(1, header),
  leases: list(one(2, leaseRequest))
}))

export const watchCreateRequest = new ProtobufMessage(() => ({
  key: bytes(1),
  rangeEnd: bytes(2),
  startRevision: int(3),
  progressNotify: bool(4),
  filters: list(choice(5, ['NOPUT', 'NODELETE'])),
  prevKv: bool(6),
  watchId: int(7),
  fragment: bool(8)
}))
export type WatchCreateRequest = ValueOf<typeof watchCreateRequest>
export const watchRequest = new ProtobufMessage(() => ({
  create: named('create_request', one(1, watchCreateRequest)),
  cancel: named('cancel_request', one(2, new ProtobufMessage(() => ({ watchId: int(1) })))),
  progress: named('progress_request', one(3, nothing))
}))
export const event = new ProtobufMessage(() => ({
  type: choice(1, ['PUT', 'DELETE']),
  kv: one(2, keyValue),
  prevKv: one(3, keyValue)
}))
export type Event = ValueOf<typeof event>
export const eventType = { put: 0, delete: 1 } as const
export const watchResponse = new ProtobufMessage(() => ({
  header: one(1, header),
  watchId: int(2),
  created: bool(3),
  canceled: bool(4),
  compactRevision: int(5),
  cancelReason: text(6),
  fragment: bool(7),
  events: list(one(11, event))
}))
export type WatchResponse = ValueOf<typeof watchResponse>

export const statusResponse = new ProtobufMessage(() => ({
  header: one(1, header),
  version: text(2),
  dbSize: named('dbSize', int(3)),
  leader: id(4),
  raftIndex: named('raftIndex', int(5)),
  raftTerm: named('raftTerm', int(6)),
  raftAppliedIndex: named('raftAppliedIndex', int(7)),
  errors: list(text(8)),
  dbSizeInUse: named('dbSizeInUse', int(9)),
  isLearner: named('isLearner', bool(10))
}))
export const member = new ProtobufMessage(() => ({
  id: named('ID', id(1)),
  name: text(2),
  peerUrls: named('peerURLs', list(text(3))),
  clientUrls: named('clientURLs', list(text(4))),
  isLearner: named('isLearner', bool(5))
}))
export const memberListRequest = new ProtobufMessage(() => ({ linearizable: bool(1) }))
export const memberListResponse = new ProtobufMessage(() => ({ header: one(1, header), members: list(one(2, member)) }))

export const authenticateRequest = new ProtobufMessage(() => ({ name: text(1), password: text(2) }))
export const authenticateResponse = new ProtobufMessage(() => ({ header: one(1, header), token: text(2) }))
