// Lets a job queue drain although its quota is full. It applies from machine version 4 on.
//
// A job needs more room on its way than it was added with: its worker has a lock, and its group has a ticket and a
// record of its rate. If a quota refused those keys, no job could end, and so no room would ever become free. A quota
// therefore limits what is added, and lets the keys that only move jobs exceed it by a bounded amount.
//
// A user can write such keys by hand too. The bound limits how much data a user can store that way.
import type { QuotaUnit } from '../../../protocol/kv/quotas.ts'

/** Lengths of the value of a key before and after a change; null where the key does not exist. */
export interface SizeChange {
  readonly key: string
  readonly before: number | null
  readonly after: number | null
}

export const overdraftVersion = 4
/** A job is added with two keys, and never needs more than six. */
const overdraftFactor = 3
/** Room for the two locks of each worker, which a very small quota would otherwise not have. */
const workersRoom: Readonly<Record<QuotaUnit, number>> = { keys: 100, bytes: 16_384 }

/** The first group matches the keys that hold what users have stored, and the second one the records of jobs. */
const queueKeyPattern = /\0jobqueue\0[^\0]+\0((job\/)|result\/)?/

/**
 * Whether a change only moves jobs. The record of a job grows a little when it moves, but a long text of an error is
 * an addition, because the queue can drain without it.
 */
export function movesJobs({ key, before, after }: SizeChange): boolean {
  const match = queueKeyPattern.exec(key)
  if (match === null) return false
  const [, stored, record] = match
  return stored === undefined || (record !== undefined && before !== null && (after ?? 0) <= 2 * before)
}

/**
 * How far the changes that only move jobs may take the use of a quota.
 * @param useWhenSet - A quota may have been set far below its use, in order to stop a flood that still has to drain.
 */
export function overdraftLimit(unit: QuotaUnit, limit: number, useWhenSet: number): number {
  return overdraftFactor * Math.max(limit, useWhenSet) + workersRoom[unit]
}
