// The lease commands, and the expiry record that ends expired leases.

import type { GrantCommand, RenewCommand, RevokeCommand } from '../../../protocol/kv/commands.ts'
import type { MsgpackValue } from '../../../protocol/msgpack.ts'
import { type EndingLease, expiredBytesMax, expiredKeysMax } from '../leases/lease-table.ts'
import type { CommandSteps } from '../table/steps.ts'
import { CommandRefused } from './command-refused.ts'
import type { Staging } from './staging.ts'

/**
 * Since version 3, an expiry record stops at this total size of deleted entries, and leaves the other leases to the
 * next. Each entry may have to be read from disk, which blocks other commands. The keys of one lease stay together.
 */
const deletedBytesAim = 8_388_608

/** CONDITION_FAILED if a lease has the chosen id. */
export function grant({ ttlMs, leaseId = 0 }: GrantCommand, staging: Staging): MsgpackValue {
  const { leases } = staging
  if (leaseId === 0) {
    const id = leases.grant(ttlMs)
    if (id === null) throw new CommandRefused('TOO_LARGE')
    return [id, ttlMs]
  }
  if (leases.has(leaseId)) throw new CommandRefused('CONDITION_FAILED')
  leases.grantAs(leaseId, ttlMs)
  return [leaseId, ttlMs]
}

export function renew({ leaseIds }: RenewCommand, staging: Staging): MsgpackValue {
  return leaseIds.map(id => staging.leases.renew(id))
}

/** Deletes as many keys as one command may delete; expiry records delete the rest. */
export function* revoke({ leaseId }: RevokeCommand, staging: Staging): CommandSteps<MsgpackValue> {
  const lease = staging.leases.find(leaseId)
  if (lease === undefined) throw new CommandRefused('LEASE_NOT_FOUND')
  const keys = lease.keysAfter(null, expiredKeysMax, expiredBytesMax)
  yield* endLeases([{ lease, keys }], staging)
  return [staging.changes.size]
}

export function expire(staging: Staging): CommandSteps {
  return endLeases(staging.leases.due(), staging)
}

function* endLeases(endings: readonly EndingLease[], staging: Staging): CommandSteps {
  let bytesLeft = staging.version < 3 ? Number.POSITIVE_INFINITY : deletedBytesAim
  for (const { lease, keys } of endings) {
    if (bytesLeft <= 0) break
    staging.leases.end(lease)
    for (const key of keys) {
      // The lease has ended, so the next expiry record deletes its other keys.
      if (staging.indexUpdate?.isFull === true) return
      const entry = staging.leased(key, lease.id)
      bytesLeft -= entry.length
      yield* staging.delete(key, entry)
      yield staging.takeWork()
    }
  }
}
