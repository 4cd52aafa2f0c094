// Checks whether a node that asks to join has proven that it belongs to the cluster, by the peer secret or by a
// certificate. Such a node is admitted immediately; any other waits until an operator adds it, if it can connect.

import { createHmac, timingSafeEqual } from 'node:crypto'
import { StrettoError } from '../../base/errors/errors.ts'
import { optionError, optionText } from '../../base/errors/option-text.ts'
import { isIssuedTo } from '../../network/tls/identity.ts'
import { isExposed } from '../../options/cluster-options.ts'
import type { ServerOptions } from '../../options/options.ts'
import { acceptedSecrets, peerSecretHint } from '../../options/peer-secret.ts'
import type { JoinProof, JoinRequest, ProvenNode } from '../../protocol/admin.ts'

type JoinOptions = Pick<
  ServerOptions,
  'listen' | 'advertise' | 'cluster' | 'peerSecret' | 'oldPeerSecret' | 'tls' | 'insecure'
>

/** What the leader knows of the sender of a request. */
export interface JoinEvidence {
  readonly clusterId: string
  /** The leader's current cluster time in milliseconds, from which the age of a proof follows. */
  readonly clusterTime: number
  /** The node that the certificate of the connection names; null for none. */
  readonly certifiedNode: string | null
}

/** How long a proof is accepted. This limits the time in which an eavesdropper can replay it. */
const proofMsMax = 30_000

/** Proves that a node knows the peer secret; null if it has none. */
export function proveJoin(
  secret: Uint8Array | null,
  clusterId: string,
  clusterTime: number,
  request: JoinRequest
): JoinProof | null {
  return secret === null ? null : { clusterTime, mac: macOf(secret, clusterId, clusterTime, request) }
}

/**
 * Returns the placeholder that a node signs to identify itself in requests other than a join. Its address is empty, so
 * the resulting proof cannot be used to join.
 */
export function requestOfNode({ id, incarnation }: Pick<ProvenNode, 'id' | 'incarnation'>): JoinRequest {
  return { id, incarnation, address: '', learner: false }
}

export function isProvenJoin(
  options: JoinOptions,
  { clusterId, clusterTime, certifiedNode }: JoinEvidence,
  request: JoinRequest,
  proof: JoinProof | null
): boolean {
  if (isIssuedTo(certifiedNode, request.id)) return true
  const secrets = acceptedSecrets(options)
  // Without a secret or TLS no proof is possible. Nodes are then trusted if only this machine can reach the cluster.
  if (secrets.length === 0 && options.tls === null) return !isExposed(options)
  if (proof === null || Math.abs(clusterTime - proof.clusterTime) > proofMsMax) return false
  return secrets.some(secret => {
    const expected = macOf(secret, clusterId, proof.clusterTime, request)
    return proof.mac.length === expected.length && timingSafeEqual(proof.mac, expected)
  })
}

/** Says why nobody may admit a node: links need a secret that it lacks. Neither a certificate nor the time matters. */
export function joinRefusal(options: JoinOptions, clusterId: string, request: JoinRequest, proof: JoinProof | null) {
  const needsSecret = options.peerSecret !== null && options.oldPeerSecret?.length !== 0
  const evidence = { clusterId, clusterTime: proof?.clusterTime ?? 0, certifiedNode: null }
  if (!needsSecret || isProvenJoin(options, evidence, request, proof)) return null
  return `${request.id} lacks the peer secret of the cluster: start it with --peer-secret-file, or peerSecret in code`
}

/**
 * Whether a member must prove its identity to change its address. That is not required while some nodes may be unable
 * to: if the cluster has neither a secret nor mandatory TLS, or is just introducing its first secret.
 */
export function needsProofOfMoves(options: JoinOptions): boolean {
  const { peerSecret, oldPeerSecret, tls } = options
  return !isOpen(options) && (peerSecret !== null || tls !== null) && oldPeerSecret?.length !== 0
}

/**
 * Refuses to create a cluster that other machines can reach, and that cannot distinguish its nodes from strangers.
 * @throws StrettoError BAD_REQUEST
 */
export function refuseOpenCluster(options: JoinOptions): void {
  if (!isOpen(options)) return
  const text = optionText`a new cluster that other machines can reach needs a peer secret: ${peerSecretHint}`
  throw optionError(text, message => new StrettoError('BAD_REQUEST', message))
}

/** Whether other machines can reach this node and act as members without any proof. */
export function isOpen(options: JoinOptions): boolean {
  const servesPlaintext = options.tls === null || options.insecure
  return options.peerSecret === null && servesPlaintext && isExposed(options)
}

function macOf(
  secret: Uint8Array,
  clusterId: string,
  clusterTime: number,
  { id, incarnation, address, learner }: JoinRequest
): Uint8Array {
  const text = JSON.stringify(['stretto join', clusterId, clusterTime, id, incarnation, address, learner])
  return createHmac('sha256', secret).update(text).digest()
}
