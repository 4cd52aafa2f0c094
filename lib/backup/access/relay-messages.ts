// The messages of a link on which one node uses the backup through another one (`relay-client.ts`, `relay-server.ts`).
// They follow the handshake of nodes. Each is the length of a JSON header as four bytes, that header, and a body.
import { concatBytes, readU32, writeU32 } from '../../base/bytes.ts'
import type { Env } from '../../base/env.ts'
import { jsonBytes, jsonValue } from '../../base/json-bytes.ts'
import type { Identity } from '../../network/handshake.ts'
import { noSecret } from '../../node/run/node-runtime-parts.ts'
import { memberKey, type NodeId } from '../../raft/types.ts'
import type { PeerSecrets } from '../objects/secret-fingerprints.ts'
import type { ListRange } from '../stores/object-store.ts'

export const relayPath = '/peer/backup'

/** The first message of the server, once it has made sure that it can use the backup. */
export interface RelayOffer {
  readonly url: string
  readonly isEmpty: boolean
}

/** The only message of a server that cannot use the backup either. */
export interface RelayReferral {
  /** `host:port` of the members and newcomers that the server knows, which the client can try instead. */
  readonly others: readonly string[]
}

/** A call of an `ObjectStore`. The body has the bytes of the object. */
export interface RelayCall extends ListRange {
  readonly number: number
  readonly method: 'put' | 'create' | 'get' | 'list' | 'directories'
  /** The name of the object, or the prefix of the listing. */
  readonly name: string
  readonly isOnce?: boolean | undefined
}

/** The answer to the call with the same number. After a successful `get`, the body has the bytes of the object. */
export interface RelayAnswer {
  readonly number: number
  /** The names of a listing; or whether the object was written, or found. */
  readonly result?: boolean | string[]
  readonly error?: string
  readonly isCorrupt?: boolean
}

export function writeRelayMessage(
  header: RelayOffer | RelayCall | RelayAnswer | RelayReferral,
  body?: Uint8Array
): Uint8Array {
  const text = jsonBytes(header)
  const length = new Uint8Array(4)
  writeU32(length, 0, text.length)
  return concatBytes(body === undefined ? [length, text] : [length, text, body])
}

/** Returns null if the bytes are not a valid message. The fields of the header are not checked. */
export function readRelayMessage(bytes: Uint8Array): { readonly header: object; readonly body: Uint8Array } | null {
  const bodyAt = bytes.length < 4 ? Number.POSITIVE_INFINITY : 4 + readU32(bytes, 0)
  if (bodyAt > bytes.length) return null
  try {
    const header = jsonValue(bytes.subarray(4, bodyAt))
    return typeof header === 'object' && header !== null
      ? { header, body: new Uint8Array(bytes.subarray(bodyAt)) }
      : null
  } catch {
    return null
  }
}

/**
 * Returns the identity for the handshake. A node may need a relay before it has opened its data directory, so the
 * cluster id is empty and the incarnation is all zeros.
 */
export function relayIdentity(env: Env, options: PeerSecrets & { readonly id: NodeId }): Identity {
  const { id, peerSecret, oldPeerSecret: oldSecret = null } = options
  const self = memberKey(id, '0'.repeat(16))
  return { env, self, clusterId: '', boot: 1, machine: [1, 1], secret: peerSecret ?? noSecret, oldSecret }
}
