// The node and the store behind etcd's API, and the header that every response carries.
import { createHash } from 'node:crypto'
import type { IncomingHttpHeaders } from 'node:http'
import type { Socket } from 'node:net'
import type { Env } from '../base/env.ts'
import type { Client } from '../client/client.ts'
import type { Entry } from '../client/results.ts'
import type { RangeAdmission } from './store/range-admission.ts'
import { type Event, type Header, header, type KeyValue } from './wire/messages.ts'

/** The version of etcd whose behaviour clients can rely on: they choose their features by it. */
export const etcdVersion = '3.5.30'

/** The part of the status of a node that this API shows. */
export interface NodeFacts {
  /** The node has not opened its data yet. */
  readonly isStarting: boolean
  /** Hexadecimal; empty until the cluster is created. */
  readonly clusterId: string
  readonly id: string
  readonly leader: string | null
  readonly term: number
  readonly revision: number
  readonly compactedRevision: number
  /** The revision of the last compact command. The history of this node may begin later. */
  readonly requestedCompaction: number
  /** The log of this node still has the changes of `compactedRevision` itself. */
  readonly hasCompactedChanges: boolean
  /** A text that changes whenever a member joins, leaves or changes its role; null while the node is starting. */
  readonly membership: string | null
  readonly machineVersion: number
  /** The disk is so full that writes are refused. */
  readonly isFull: boolean
  /** These are too expensive for each response. */
  readonly details: {
    readonly role: string
    readonly commitIndex: number
    readonly appliedIndex: number
    readonly stateBytes: number
    readonly reasons: readonly string[]
    readonly members: readonly { readonly id: string; readonly address: string; readonly role: 'voter' | 'learner' }[]
  }
}

/** The keys from `from` up to but not including `to`. Without `to`, the range has no end. */
export interface KeyBounds {
  readonly from: Uint8Array
  readonly to?: Uint8Array
}

/** The node as one caller may use it. */
export interface NodeView {
  readonly env: Env
  /** All callers share it. */
  readonly ranges: RangeAdmission
  /** A client of the cluster, with the permissions of the caller. */
  readonly db: () => Client<Uint8Array>
  /** For requests about members, which the leader serves. `timeout`: milliseconds for what this takes. */
  readonly cluster: (timeout: number) => Promise<Client<Uint8Array>['cluster']>
  /** Cheap: each response asks for it. */
  readonly status: () => NodeFacts
  /**
   * Resolves when this node has applied what was committed before the call.
   * Rejects if a quorum does not answer in time.
   */
  readonly catchUp: (timeout: number) => Promise<void>
  /**
   * Reads the events of the compaction revision for a range of keys. Rejects with COMPACTED if the log of this node no
   * longer has them, and with PERMISSION_DENIED if the caller may not read the range.
   */
  readonly compactedEvents: (revision: number, bounds: KeyBounds) => Promise<Partial<Event>[]>
  /** Begins a backup. Rejects if the caller may not have one. */
  readonly backup: () => Promise<BackupStream>
}

/** What a logged-in user may do with the node. */
export interface UserView extends NodeView {
  /** A token of the user, which all nodes accept. */
  readonly token: (timeout: number) => Promise<string>
}

interface BackupStream {
  /** Bytes of all pieces. */
  readonly size: number
  pieces(): AsyncIterable<Uint8Array>
  close(): void
}

/** Identifies the sender of a request. */
export interface RequestOrigin {
  readonly headers: IncomingHttpHeaders
  readonly socket: Socket
}

/** What a call needs: only that the node admits its caller, a login if users are enabled, or a role besides. */
export type CallNeed = 'admission' | 'login' | 'administration'

/** The server around this API: it knows the users of the cluster. */
export interface EtcdHost {
  /** A call has failed while its caller was waiting. */
  readonly onFailed?: (error: unknown) => void
  /** The node as anybody sees it while no logins are needed. */
  readonly node: NodeView
  /**
   * The node as the user of the request may use it; null if no login is needed. Rejects without a valid one, and with
   * PERMISSION_DENIED where the call needs administration and its user has no role for that.
   */
  enter(request: RequestOrigin, need: CallNeed): Promise<NodeView> | null
  /** Verifies a password. Resolves with null if no login is needed, and rejects with UNAUTHENTICATED. */
  logIn(user: string, password: string, request: RequestOrigin): Promise<UserView | null>
}

/** The last header, and whether it is encoded: reads that are answered together have the same one. */
const last = { clusterId: '', id: '', isShared: false, header: header.empty() as Header }

/** `revision` is left out where etcd does so. */
export function headerOf({ status }: NodeView, revision = 0): Header {
  const { clusterId, id, term } = status()
  const { revision: lastRevision, raftTerm } = last.header
  if (revision !== lastRevision || term !== raftTerm || id !== last.id || clusterId !== last.clusterId) {
    const number = clusterId === '' ? 0n : BigInt(`0x${clusterId.slice(0, 16)}`)
    last.header = { clusterId: number, memberId: memberIdOf(id), revision, raftTerm: term }
    last.id = id
    last.clusterId = clusterId
    last.isShared = false
  } else if (!last.isShared) {
    header.share(last.header)
    last.isShared = true
  }
  return last.header
}

/** Returns a header with the current revision, but at least `least`: the content may come from a node that is ahead. */
export function presentHeaderOf(node: NodeView, least = 0): Header {
  return headerOf(node, Math.max(least, node.status().revision))
}

/** They are few, and needed often. */
const memberIds = new Map<string, bigint>()

/** etcd numbers its members. */
export function memberIdOf(id: string): bigint {
  const known = memberIds.get(id)
  if (known !== undefined) return known
  const number = createHash('sha256').update(id).digest().readBigUInt64BE()
  memberIds.set(id, number)
  return number
}

export function keyValueOf(entry: Entry<Uint8Array | null>): KeyValue {
  return keyValueAt(keyBytesOf(entry), entry)
}

/** Converts an entry whose key the caller already has as bytes. */
export function keyValueAt(key: Uint8Array, entry: Entry<Uint8Array | null>): KeyValue {
  const { createRevision, modRevision, version, leaseId, leaseIdText } = entry
  const lease = etcdLeaseId(leaseIdText ?? leaseId)
  return { key, createRevision, modRevision, version, value: entry.value ?? new Uint8Array(0), lease }
}

/** The store has unsigned ids, those above 2^53 as text. */
export function storeLeaseId(id: bigint): number | string {
  const unsigned = BigInt.asUintN(64, id)
  return unsigned > Number.MAX_SAFE_INTEGER ? String(unsigned) : Number(unsigned)
}

export function etcdLeaseId(id: number | string): bigint {
  return BigInt.asIntN(64, BigInt(id))
}

export function keyBytesOf({ key, keyBytes }: Entry<unknown>): Uint8Array {
  return keyBytes ?? Buffer.from(key)
}
