// Asks the cluster for the outcome of a write whose fate is unknown, before its timeout.
import { StrettoError } from '../../base/errors/errors.ts'
import type { Client } from '../../client/client.ts'
import type { NodeView } from '../node-view.ts'

/** The part of the time that is kept for the question, and its limit in milliseconds. */
const reserve = { part: 0.2, max: 1_000 } as const

/**
 * Runs a write, and resolves an unknown fate within `timeout`. If the write was applied, its result is returned;
 * otherwise it never will be. Rejects with the write's own error if the cluster does not answer.
 */
export async function settled<Result>(
  { db: connect, env }: Pick<NodeView, 'db' | 'env'>,
  timeout: number,
  write: (db: Client<Uint8Array>, timeout: number) => Promise<Result>
): Promise<Result> {
  const until = env.now() + timeout
  const db = connect()
  try {
    return await write(db, timeout - Math.min(reserve.max, timeout * reserve.part))
  } catch (error) {
    if (!(error instanceof StrettoError) || error.fate !== 'unknown' || error.operationId === undefined) throw error
    const left = Math.max(1, until - env.now())
    const outcome = await db.resolve(error.operationId, { timeout: left }).catch(() => 'expired' as const)
    // A result that was too large to be kept is lost.
    if (typeof outcome === 'string' || outcome.applied.resultGone === true) throw error
    return outcome.applied as Result
  }
}
