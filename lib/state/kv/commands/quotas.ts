// Sets and deletes quotas, and counts the keys that existed before them.

import { keyBytes, keyText } from '../../../protocol/kv/key-text.ts'
import type { QuotaCommand } from '../../../protocol/kv/quotas.ts'
import type { MsgpackValue } from '../../../protocol/msgpack.ts'
import { isWithinQuota, type KeyCount, type Quota } from '../quotas/quota-table.ts'
import type { CommandSteps } from '../table/steps.ts'
import type { Version } from '../table/version.ts'
import { CommandRefused } from './command-refused.ts'
import type { Staging } from './staging.ts'

/** Each write looks for its quotas, and each flush stores all of them. */
const quotasMax = 1_000
/** What one record counts: a few milliseconds of work. */
const countedKeysMax = 1_000
const countedBytesMax = 1_048_576
/** The keys of all locks, semaphores and elections are before this one. */
const queuesEnd = '\x01'

export function* setQuota({ prefix, bytesMax, keysMax }: QuotaCommand, staging: Staging): CommandSteps<MsgpackValue> {
  const { quotas } = staging
  const text = keyText(prefix)
  if (bytesMax === null && keysMax === null) {
    if (!quotas.delete(text)) throw new CommandRefused('CONDITION_FAILED', ['this prefix has no quota'])
    return []
  }
  if (quotas.count >= quotasMax && !quotas.has(text)) {
    throw new CommandRefused('TOO_LARGE', [`there are ${quotasMax} quotas: delete one that is no longer needed`])
  }
  const uncounted = quotas.uncounted ?? (quotas.has(text) ? null : { prefix: text, uncountedFrom: '' })
  const counted = uncounted === null ? null : yield* countKeys(uncounted, staging)
  quotas.set(text, bytesMax, keysMax, staging.version)
  if (counted !== null) quotas.addCounted(counted, staging.version)
  return []
}

/**
 * Counts the next keys of the first quota that needs it. Call it after all other reads of the command: one that fails
 * is repeated with the whole command, and the keys would be counted twice.
 */
export function* countForQuota(staging: Staging): CommandSteps {
  const { quotas } = staging
  if (quotas.uncounted === null) return
  try {
    quotas.addCounted(yield* countKeys(quotas.uncounted, staging), staging.version)
  } catch (error) {
    if (!staging.deletesLostRows) throw error
    // The only copy is corrupt: the quota counts what can be read, up to here.
    quotas.addCounted({ bytes: 0, keys: 0, next: null }, staging.version)
  }
}

/**
 * Visits the keys of all locks, semaphores and elections, which may count by their name, and then
 * those with the prefix.
 */
function* countKeys(
  { prefix, uncountedFrom }: Pick<Quota, 'prefix' | 'uncountedFrom'>,
  staging: Staging
): CommandSteps<KeyCount> {
  const from = uncountedFrom!
  const visited = { bytes: 0, keys: 0 }
  let bytes = 0
  let keys = 0
  let next: string | null = null
  const visit = (key: string, version: Version | null): boolean => {
    if (key >= queuesEnd && !key.startsWith(prefix)) return false
    if (visited.keys === countedKeysMax || visited.bytes >= countedBytesMax) {
      next = key
      return false
    }
    const size = key.length + version!.length + staging.table.indexes.entryBytesOf(version!)
    visited.bytes += size
    visited.keys++
    if (isWithinQuota(key, prefix)) {
      bytes += size
      keys++
    }
    return true
  }
  if (from < queuesEnd) yield* staging.rangeBefore({ from: keyBytes(from), to: keyBytes(queuesEnd) }, {}, visit)
  const rest = [from, prefix, queuesEnd].reduce((a, b) => (a > b ? a : b))
  if (next === null) yield* staging.rangeBefore({ from: keyBytes(rest), to: null }, {}, visit)
  return { bytes, keys, next }
}
