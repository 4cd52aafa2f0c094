// etcd's Lock and Election services. They use the same keys as clients that implement locks and elections themselves.
import { type EtcdMethods, streaming, unary } from '../endpoint.ts'
import { EtcdError } from '../errors.ts'
import { headerOf, type NodeView, presentHeaderOf } from '../node-view.ts'
import { LockQueue, type QueueKey } from '../store/queue.ts'
import { settled } from '../store/settled.ts'
import { header, headerOnly, keyValue, type ValueOf } from '../wire/messages.ts'
import { bytes, int, int64, one, ProtobufMessage } from '../wire/protobuf.ts'

const noValue = new Uint8Array(0)

export function lockService(node: NodeView): EtcdMethods {
  return {
    'Lock/Lock': unary(lockRequest, lockResponse, async ({ name, lease }, context) => {
      const { key, revision } = await new LockQueue(node, name).acquire(lease, noValue, context)
      return { header: presentHeaderOf(node, revision), key }
    }),
    'Lock/Unlock': unary(unlockRequest, headerOnly, async ({ key }, { timeout }) => {
      const { revision } = await settled(node, timeout, (db, limit) => db.delete(key, { timeout: limit }))
      return { header: headerOf(node, revision) }
    })
  }
}

export function electionService(node: NodeView): EtcdMethods {
  return {
    'Election/Campaign': unary(campaignRequest, campaignResponse, async ({ name, lease, value }, context) => {
      const held = await new LockQueue(node, name).acquire(lease, value, context)
      const leader = { name, key: held.key, rev: held.revision, lease: held.lease }
      return { header: presentHeaderOf(node, held.revision), leader }
    }),
    'Election/Proclaim': unary(proclaimRequest, headerOnly, async ({ leader, value }, { timeout }) => {
      const { queue, own, lease } = heldBy(node, leader)
      const revision = await queue.update(own, lease, value, timeout)
      if (revision === null) throw new EtcdError('unknown', 'election: not leader')
      return { header: headerOf(node, revision) }
    }),
    'Election/Resign': unary(resignRequest, headerOnly, async ({ leader }, { timeout }) => {
      const { queue, own } = heldBy(node, leader)
      return { header: headerOf(node, await queue.leave(own, timeout)) }
    }),
    'Election/Leader': unary(leaderRequest, leaderResponse, async ({ name }, { timeout }) => {
      const kv = await new LockQueue(node, name).first(timeout)
      if (kv === null) throw new EtcdError('unknown', 'election: no leader')
      return { header: presentHeaderOf(node, kv.modRevision), kv }
    }),
    'Election/Observe': streaming(leaderRequest, leaderResponse, async (requests, send, { signal }) => {
      for await (const { name } of requests) {
        for await (const kv of new LockQueue(node, name).observe(signal))
          await send({ header: presentHeaderOf(node, kv.modRevision), kv })
        return
      }
    })
  }
}

/** @throws EtcdError */
function heldBy(
  node: NodeView,
  leader: Partial<ValueOf<typeof leaderKey>> | null
): { readonly queue: LockQueue; readonly own: QueueKey; readonly lease: bigint } {
  if (leader === null) throw new EtcdError('invalidArgument', '"leader" field must be provided')
  const { name = noValue, key = noValue, rev = 0, lease = 0n } = leader
  return { queue: new LockQueue(node, name), own: { key, revision: rev }, lease }
}

export const lockRequest = new ProtobufMessage(() => ({ name: bytes(1), lease: int64(2) }))
export const lockResponse = new ProtobufMessage(() => ({ header: one(1, header), key: bytes(2) }))
export const unlockRequest = new ProtobufMessage(() => ({ key: bytes(1) }))

const leaderKey = new ProtobufMessage(() => ({ name: bytes(1), key: bytes(2), rev: int(3), lease: int64(4) }))
export const campaignRequest = new ProtobufMessage(() => ({ name: bytes(1), lease: int64(2), value: bytes(3) }))
export const campaignResponse = new ProtobufMessage(() => ({ header: one(1, header), leader: one(2, leaderKey) }))
export const proclaimRequest = new ProtobufMessage(() => ({ leader: one(1, leaderKey), value: bytes(2) }))
export const resignRequest = new ProtobufMessage(() => ({ leader: one(1, leaderKey) }))
/** The request of Leader and Observe. */
export const leaderRequest = new ProtobufMessage(() => ({ name: bytes(1) }))
export const leaderResponse = new ProtobufMessage(() => ({ header: one(1, header), kv: one(2, keyValue) }))
