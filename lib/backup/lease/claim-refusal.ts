// Decides whether a cluster may ever take a continuous backup over, whether or not its owner still runs.

import { type MachineMark, machineMismatch } from '../../base/machine-mark.ts'
import { kvVersionMax } from '../../protocol/kv/commands.ts'
import { withoutSwitch } from '../../state/switch.ts'
import { type BackupHead, type Generation, neededVersion } from '../objects/lineage.ts'
import { hasOtherSecret, type PeerSecrets } from '../objects/secret-fingerprints.ts'

/** The options of a node that wants to take a backup over. */
export interface Claimant extends PeerSecrets, MachineMark {
  /** The highest version of an application's machine, as a head would name it. Absent for the key-value store. */
  readonly machineVersionMax?: number
  /** The id of an owner whose backup the node may take over without its peer secret. */
  readonly replaceCluster?: string | null
}

/** Returns why the node must neither claim the backup nor ask for its handover; null if it may. */
export function claimRefusal(
  url: string,
  owner: Generation,
  head: BackupHead | null,
  claimant: Claimant
): string | null {
  const refusal = machineRefusal(url, owner, head, claimant) ?? secretRefusal(url, owner, head, claimant)
  if (refusal !== null) return refusal
  const [needed, supported] = [neededVersion(owner, head), claimant.machineVersionMax ?? kvVersionMax]
  // The application's version and the switch rise independently, so the node must support each of them.
  const own = [withoutSwitch(needed), withoutSwitch(supported)] as const
  return versionRefusal(url, ...own) ?? versionRefusal(url, needed, supported)
}

function versionRefusal(url: string, needed: number, supported: number): string | null {
  if (needed <= supported) return null
  const advice = 'deploy the newer code again, or restore a moment before it was deployed'
  return `${url} needs machine version ${needed}, but this node supports only up to ${supported}: ${advice}`
}

/** Returns why the backup is of no use to the node's kind of machine; null if it is, or if nothing shows its kind. */
export function machineRefusal(
  url: string,
  owner: Generation,
  head: BackupHead | null,
  claimant: Claimant
): string | null {
  const found = owner.record === 'missing' ? head : owner
  const mismatch = found && machineMismatch(url, found, 'this node', claimant)
  return mismatch && `${mismatch}: choose another location`
}

/**
 * Returns why the owner's peer secret keeps the node from taking over; null if it does not. The exception names one
 * cluster, so an option that is left in a configuration permits nothing once that cluster has been replaced.
 */
export function secretRefusal(
  url: string,
  { cluster }: Generation,
  head: BackupHead | null,
  claimant: Claimant
): string | null {
  if (claimant.replaceCluster === cluster || !hasOtherSecret(head, cluster, claimant)) return null
  const advice = 'choose another location, or give that secret as --old-peer-secret-file'
  const remedy = `if the secret is lost, --replace-cluster ${cluster} (replaceCluster) takes the backup from that cluster`
  return `${url} belongs to cluster ${cluster}, which has another peer secret: ${advice}; ${remedy}`
}
