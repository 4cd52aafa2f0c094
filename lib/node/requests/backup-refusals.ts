// Decides when a node refuses requests because the continuous backup keeps its cluster from serving.
//
// A request that merely waits tells its client nothing, and the client would take the delay for an overload. So the
// node refuses it with the reason. The client repeats the request until its deadline, and then reports that reason.
import { StrettoError } from '../../base/errors.ts'

/** Every new leader of a small cluster waits briefly for its lease. Requests wait with it, which is faster. */
const patienceMs = 500
export const backupRetryMs = 50

/** Follows `BackupHealth.obstacle`. */
export class BackupRefusals {
  readonly #health: { readonly obstacle: string | null }
  #since: number | null = null

  constructor(health: { readonly obstacle: string | null }) {
    this.#health = health
  }

  /** Called several times a second. */
  review(now: number): void {
    this.#since = this.#health.obstacle === null ? null : (this.#since ?? now)
  }

  /** Why requests are refused now; null if they may wait. */
  reason(now: number): string | null {
    return this.#since !== null && now - this.#since >= patienceMs ? this.#health.obstacle : null
  }
}

export function backupReadError(reason: string): StrettoError {
  return new StrettoError('UNAVAILABLE', reason, { fate: 'not-applied', retryAfterMs: backupRetryMs })
}
