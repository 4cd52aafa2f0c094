// Tells whose a continuous backup is. Its head has a fingerprint of each peer secret that the owner accepts, and a new
// cluster takes the backup over only if it shares one of them. That guards against a mistake, such as a staging system
// with the location of production. It is no access control: whoever can write the bucket can remove the fingerprints.
import { createHmac } from 'node:crypto'
import type { BackupHead } from './lineage.ts'

export interface PeerSecrets {
  readonly peerSecret?: Uint8Array | null
  /** Accepted as well while the secret is changed. */
  readonly oldPeerSecret?: Uint8Array | null
}

/** The id of the cluster is the salt. Undefined without a secret. */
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
