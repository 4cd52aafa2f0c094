// Keeps a cluster from taking over the continuous backup of an unrelated one.
//
// The owner of a backup stores a fingerprint of each of its peer secrets in its heartbeat object, the head. Another
// cluster takes over only if it has one of these secrets, even if it was restored from the owner's data. That guards
// against a mistake, such as a staging system with the location of production. It is no access control: whoever can
// write the bucket can remove the fingerprints.
import { createHmac } from 'node:crypto'
import type { BackupHead } from './lineage.ts'

export interface PeerSecrets {
  readonly peerSecret?: Uint8Array | null
  /** The previous secret, which is still accepted during a rotation. */
  readonly oldPeerSecret?: Uint8Array | null
}

/** Returns a fingerprint of each secret, salted with the cluster id; undefined if there is no secret. */
export function fingerprintsOf({ peerSecret, oldPeerSecret }: PeerSecrets, cluster: string): BackupHead['secrets'] {
  const fingerprints = [peerSecret, oldPeerSecret].flatMap(secret =>
    secret == null || secret.length === 0
      ? []
      : createHmac('sha256', secret).update(`stretto backup ${cluster}`).digest('hex').slice(0, 16)
  )
  return fingerprints.length === 0 ? undefined : fingerprints
}

/** Whether the head of this cluster names secrets, and none of them is among the given ones. */
export function hasOtherSecret(head: BackupHead | null, cluster: string, secrets: PeerSecrets): boolean {
  const own = fingerprintsOf(secrets, cluster) ?? []
  return head?.secrets !== undefined && !head.secrets.some(fingerprint => own.includes(fingerprint))
}
