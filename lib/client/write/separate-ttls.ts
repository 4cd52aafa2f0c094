// Gives each put of a transaction that has a ttl a lease of its own.
//
// The cluster lets the puts of one transaction share a lease if their ttls are equal, so `touch` of one key would
// prolong the others. The client therefore lengthens equal ttls until they are a millisecond apart.
import { type TxnCommand, type TxnOperation, ttlMsMax } from '../../protocol/kv/commands.ts'

/** The leases that the writes of one record may grant. Of its 4,096 ids, a few are left for leases with chosen ids. */
export const recordLeasesMax = 4000
/** A lengthened ttl is never a multiple of this, so that it differs from the ttls that programs usually name. */
const roundMs = 100

/** Also returns how many leases the transaction can grant. Beyond `recordLeasesMax`, puts share the last lease. */
export function separateTtls(txn: TxnCommand): [txn: TxnCommand, leaseCount: number] {
  // Most transactions have no ttl, and need no copy.
  if (ttlsIn([txn]).size === 0) return [txn, 0]
  const [onTrue, trueCount] = separate(txn.onTrue)
  const [onFalse, falseCount] = separate(txn.onFalse)
  return [{ ...txn, onTrue, onFalse }, Math.max(trueCount, falseCount)]
}

/** Whether a lease has the wanted ttl, or a lengthened one. With a second or more, it may be another ttl. */
export function hasTtl(leaseMs: number, wantedMs: number): boolean {
  const addedMs = leaseMs - wantedMs
  return addedMs === 0 || (wantedMs % roundMs === 0 && leaseMs % roundMs !== 0 && addedMs > 0 && addedMs < 1000)
}

function separate(branch: readonly TxnOperation[]): [branch: readonly TxnOperation[], leaseCount: number] {
  const taken = ttlsIn(branch)
  const lastChosen = new Map<number, number>()
  const change = (each: TxnOperation): TxnOperation => {
    if (each.op === 'txn') return { ...each, onTrue: each.onTrue.map(change), onFalse: each.onFalse.map(change) }
    if (each.op !== 'put' || !each.ttlMs) return each
    let ttlMs = lastChosen.get(each.ttlMs) ?? each.ttlMs
    if (lastChosen.has(each.ttlMs) && taken.size < recordLeasesMax)
      while (ttlMs < ttlMsMax && (taken.has(ttlMs) || ttlMs % roundMs === 0)) ttlMs++
    lastChosen.set(each.ttlMs, ttlMs)
    taken.add(ttlMs)
    return { ...each, ttlMs }
  }
  return [branch.map(change), taken.size]
}

function ttlsIn(operations: readonly TxnOperation[], found = new Set<number>()): Set<number> {
  for (const each of operations) {
    if (each.op === 'txn') ttlsIn(each.onFalse, ttlsIn(each.onTrue, found))
    else if (each.op === 'put' && each.ttlMs) found.add(each.ttlMs)
  }
  return found
}
