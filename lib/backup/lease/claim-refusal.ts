// Decides whether a new cluster may ever take a continuous backup over, whether or not its owner still runs.
import { kvVersionMax } from '../../protocol/kv/commands.ts'
import { type BackupHead, type Generation, neededVersion } from '../objects/lineage.ts'
import { hasOtherSecret, type PeerSecrets } from '../objects/secret-fingerprints.ts'

/** The options of a node that wants to take a backup over. */
export interface Claimant extends PeerSecrets {
  /** The highest version of an application's own state machine. Absent for the key-value store. */
  readonly machineVersionMax?: number
}

/** Returns why the node must neither claim the backup nor ask for its handover; null if it may. */
export function claimRefusal(
  url: string,
  owner: Generation,
  head: BackupHead | null,
  claimant: Claimant
): string | null {
  if (hasOtherSecret(head, owner.cluster, claimant)) return otherSecretReason(url, owner)
  const [needed, supported] = [neededVersion(owner, head), claimant.machineVersionMax ?? kvVersionMax]
  if (needed <= supported) return null
  const advice = 'deploy the newer code again, or restore a moment before it was deployed'
  return `${url} needs machine version ${needed}, but this node supports only up to ${supported}: ${advice}`
}

export function otherSecretReason(url: string, { cluster }: Generation): string {
  const advice = 'choose another location, give that secret as --old-peer-secret-file, or run stretto snapshot restore'
  return `${url} belongs to cluster ${cluster}, which has another peer secret: ${advice}`
}
