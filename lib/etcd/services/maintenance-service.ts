// etcd's Maintenance service: the state of the node, backups, and the transfer of leadership.
import { createHash } from 'node:crypto'
import { crc32 } from '../../base/checksum/crc32.ts'
import { type EtcdMethods, type Send, streaming, unary } from '../endpoint.ts'
import { knownError, unsupported } from '../errors.ts'
import { etcdVersion, headerOf, keyBytesOf, memberIdOf, type NodeView, presentHeaderOf } from '../node-view.ts'
import {
  alarmRequest,
  alarmResponse,
  hashKvRequest,
  hashResponse,
  moveLeaderRequest,
  snapshotResponse
} from '../wire/admin-messages.ts'
import { headerOnly, nothing, statusResponse, type ValueOf } from '../wire/messages.ts'

const alarm = { none: 0, noSpace: 1 } as const
const action = { activate: 1 } as const
/** `etcdctl` accepts a file only with this size, plus its SHA-256. */
const snapshotBlockBytes = 512

export function maintenanceService(node: NodeView): EtcdMethods {
  const header = () => presentHeaderOf(node)
  return {
    'Maintenance/Status': unary(nothing, statusResponse, async () => {
      const { leader, term, details } = node.status()
      return {
        header: header(),
        version: etcdVersion,
        dbSize: details.stateBytes,
        dbSizeInUse: details.stateBytes,
        leader: leader === null ? 0n : memberIdOf(leader),
        raftIndex: details.commitIndex,
        raftTerm: term,
        raftAppliedIndex: details.appliedIndex,
        errors: details.reasons,
        isLearner: details.role === 'learner'
      }
    }),
    'Maintenance/Alarm': unary(alarmRequest, alarmResponse, async request => {
      if (request.action === action.activate)
        throw unsupported('manually set alarms', 'a node refuses writes automatically while its disk is full')
      const { id, isFull } = node.status()
      const isAsked = request.alarm === alarm.none || request.alarm === alarm.noSpace
      return {
        header: header(),
        alarms: isFull && isAsked ? [{ memberId: memberIdOf(id), alarm: alarm.noSpace }] : []
      }
    }),
    // The node reclaims space automatically.
    'Maintenance/Defragment': unary(nothing, headerOnly, async () => ({ header: headerOf(node) })),
    'Maintenance/Hash': unary(nothing, hashResponse, async (_, { signal }) => {
      const { hash, revision } = await hashAt(node, 0, signal)
      return { header: presentHeaderOf(node, revision), hash }
    }),
    'Maintenance/HashKV': unary(hashKvRequest, hashResponse, async ({ revision }, { signal }) => {
      const hashed = await hashAt(node, revision, signal)
      const compactRevision = node.status().compactedRevision || -1
      const header = presentHeaderOf(node, hashed.revision)
      return { header, hash: hashed.hash, compactRevision, hashRevision: hashed.revision }
    }),
    'Maintenance/Snapshot': streaming(nothing, snapshotResponse, async (requests, send, { signal }) => {
      for await (const _ of requests) return sendBackup(node, send, signal)
    }),
    'Maintenance/MoveLeader': unary(moveLeaderRequest, headerOnly, async ({ targetId }, { timeout }) => {
      const { members } = node.status().details
      const target = members.find(({ id, role }) => role === 'voter' && memberIdOf(id) === targetId)
      if (target === undefined) throw knownError('failedPrecondition', 'bad leader transferee')
      const cluster = await node.cluster(timeout)
      await cluster.transferLeader(target.id, { timeout })
      return { header: header() }
    }),
    'Maintenance/Downgrade': unary(nothing, headerOnly, async () => {
      throw unsupported('downgrades', 'restart the nodes one at a time with the earlier release; see `stretto upgrade`')
    })
  }
}

/** Returns a hash that is equal on nodes with equal data, at the revision `asked`, or at the current one for 0. */
async function hashAt(node: NodeView, asked: number, signal: AbortSignal): Promise<{ hash: number; revision: number }> {
  const entries = node.db().range({ ...(asked > 0 && { atRevision: asked }), signal })
  let hash = 0
  for await (const entry of entries) {
    const { value, createRevision, modRevision, version, leaseId } = entry
    const numbers = [createRevision, modRevision, version, leaseId, value.length].join(' ')
    hash = crc32(value, crc32(numbers, crc32(keyBytesOf(entry), hash)))
  }
  return { hash, revision: asked > 0 ? asked : (entries.revision ?? 0) }
}

/** Sends what `etcdctl snapshot save` writes to a file: a backup of the store, padded with zeros, and its SHA-256. */
async function sendBackup(
  node: NodeView,
  send: Send<ValueOf<typeof snapshotResponse>>,
  signal: AbortSignal
): Promise<void> {
  const backup = await node.backup()
  try {
    const digest = createHash('sha256')
    const padding = new Uint8Array((snapshotBlockBytes - (backup.size % snapshotBlockBytes)) % snapshotBlockBytes)
    let remainingBytes = backup.size + padding.length
    const sendPiece = async (blob: Uint8Array): Promise<void> => {
      digest.update(blob)
      remainingBytes -= blob.length
      await send({ header: headerOf(node), remainingBytes, blob })
      // A backup that is read to its end counts as complete.
      signal.throwIfAborted()
    }
    for await (const piece of backup.pieces()) await sendPiece(piece)
    if (padding.length > 0) await sendPiece(padding)
    await send({ header: headerOf(node), blob: digest.digest() })
  } finally {
    backup.close()
  }
}
