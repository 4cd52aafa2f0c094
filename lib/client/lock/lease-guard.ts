// The handle of a held lock, semaphore permit or leadership, which a lease guards.
import type { Duration } from '../../base/arguments.ts'
import { parseMs, rejectUnknownOptions } from '../../base/arguments.ts'
import { ownCopy } from '../../base/bytes.ts'
import { checkArgumentsOf } from '../mistakes/ignored-arguments.ts'
import type { FencingRef, WriteOptions } from '../options.ts'
import { LazySignal } from './lazy-signal.ts'
import type { AutoRenewedLease } from './lease.ts'
import { lockLostError } from './wait-queue.ts'

/**
 * Held until it is released or its lease is lost. This alone does not guarantee mutual exclusion: a process may be
 * suspended for longer than its lease and continue without noticing. Writes to this store are safe with
 * `{ fencing: lock }`. Other systems must check the fencing token, and reject any below the highest one seen.
 */
export interface Held extends FencingRef, AsyncDisposable {
  /** The full key in the store that represents the lock, permit or leadership. */
  readonly key: Uint8Array
  /** The revision at which the key was created: later holders have higher ones. */
  readonly fencingToken: number
  /** Aborts with LOCK_LOST before the lease can expire, by the clock of this computer. Also aborts on release. */
  readonly signal: AbortSignal
  /**
   * Throws LOCK_LOST if the lock is no longer held, or may no longer be. It reads the clock, so use it after a pause.
   *
   * @example
   * lock.check()
   */
  check(): void
  /**
   * Releases the lock, permit or leadership. Succeeds even if it was lost before.
   *
   * @example
   * await lock.release()
   */
  release(options?: WriteOptions): Promise<void>
}

/** Options of locks, semaphores and elections. */
export interface AcquireOptions {
  /**
   * How long the lock stays held after its holder fails; at least a second.
   * @defaultValue 10 s
   */
  readonly ttl?: Duration | undefined
  /**
   * How long to wait for the lock. With 0, the call does not wait.
   * @defaultValue no limit
   */
  readonly wait?: Duration | undefined
  /** Ends the wait. */
  readonly signal?: AbortSignal | undefined
}

export interface AcquireSettings {
  readonly ttl: Duration
  /** Infinity: no limit. */
  readonly waitMs: number
  readonly signal: AbortSignal | undefined
}

const ttlDefault = 10_000

/** @throws StrettoError BAD_REQUEST */
export function parseAcquireOptions(options: AcquireOptions): AcquireSettings {
  rejectUnknownOptions(options, ['ttl', 'wait', 'signal'])
  const { ttl = ttlDefault, wait, signal } = options
  const waitMs = wait === undefined ? Infinity : wait === 0 ? 0 : parseMs(wait, 'wait', Infinity)
  return { ttl, waitMs, signal }
}

/** A held lock, permit or leadership, which lasts as long as its lease. */
export class LeaseGuard implements Held {
  readonly key: Uint8Array
  readonly fencingToken: number
  readonly #lease: AutoRenewedLease
  readonly #ended = new LazySignal()
  /** The lease ended before the lock was released. */
  #isLost = false

  constructor(lease: AutoRenewedLease, key: Uint8Array, fencingToken: number) {
    this.#lease = lease
    this.key = ownCopy(key)
    this.fencingToken = fencingToken
    lease.onEnd(why => this.#lose(why))
  }

  get signal(): AbortSignal {
    this.#lease.unheardAs = undefined
    return this.#ended.signal
  }

  check(): void {
    // A lease without time left aborts the signal.
    if (this.#lease.remaining === 0 || this.#ended.isAborted) throw this.signal.reason
  }

  async release(options?: WriteOptions): Promise<void> {
    // The cluster deletes a lost lock automatically.
    if (this.#isLost) return this[Symbol.asyncDispose]()
    this.#end('it was released')
    await this.#lease.revoke(options)
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#end('it was released')
    return this.#lease[Symbol.asyncDispose]()
  }

  #lose(why: string): void {
    this.#isLost ||= !this.#ended.isAborted
    this.#end(why)
  }

  #end(why: string): void {
    this.#ended.abort(() => lockLostError(why))
  }
}

checkArgumentsOf('lock', LeaseGuard.prototype, { check: 0, release: 1 })
