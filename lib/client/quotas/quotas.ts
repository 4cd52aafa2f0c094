// `db.quotas`: limits for the bytes and the number of the keys below a prefix.
import { parseCount, rejectUnknownOptions } from '../../base/arguments.ts'
import { refuseInput } from '../../base/errors/errors.ts'
import { quotaQueryOp, readQuotaState } from '../../protocol/kv/quotas.ts'
import type { MsgpackValue } from '../../protocol/msgpack.ts'
import type { KvSessionClient } from '../kv-session-client.ts'
import { checkArgumentsOf } from '../mistakes/ignored-arguments.ts'
import { type CallOptions, knownOptions } from '../options.ts'
import { sendStoreQuery, storeCommand } from '../store-requests.ts'
import { encodeBound, type Key, shownKey } from '../values/encoding.ts'

/** The limits of a quota. At least one must be given. */
export interface QuotaLimits {
  /** The maximum total size of the keys and values. */
  readonly maxBytes?: number | undefined
  /** The maximum number of keys. */
  readonly maxKeys?: number | undefined
}

/** A quota and its use. */
export interface QuotaInfo {
  /** Bytes if it is not valid UTF-8; empty for all keys. */
  readonly prefix: string | Uint8Array
  /** Null for no limit. */
  readonly maxBytes: number | null
  readonly maxKeys: number | null
  /** The total size of the keys and values under the prefix. */
  readonly bytes: number
  /** The number of keys under the prefix. */
  readonly keys: number
  /** The keys that existed before the quota are still being counted; until then it refuses nothing. */
  readonly counting: boolean
}

/** `db.quotas`: limits for the keys under a prefix. A write that would exceed a quota rejects with QUOTA_EXCEEDED. */
export class Quotas {
  readonly #client: KvSessionClient

  /** Called by the client. */
  constructor(session: KvSessionClient) {
    this.#client = session
  }

  /**
   * Limits the keys that begin with `prefix`, and replaces an earlier quota. Existing keys stay.
   *
   * @example
   * await db.quotas.set('orders/', { maxBytes: 100_000_000, maxKeys: 50_000 })
   */
  async set(prefix: Key, limits: QuotaLimits, options: CallOptions = {}): Promise<void> {
    await this.#client.attempt(() => {
      rejectUnknownOptions(limits, ['maxBytes', 'maxKeys'])
      const { maxBytes, maxKeys } = limits
      if (maxBytes === undefined && maxKeys === undefined) refuseInput('a quota needs `maxBytes`, `maxKeys` or both')
      const bytesMax = maxBytes === undefined ? null : parseCount(maxBytes, 'maxBytes', 0)
      const keysMax = maxKeys === undefined ? null : parseCount(maxKeys, 'maxKeys', 0)
      return this.#send(prefix, bytesMax, keysMax, options)
    })
  }

  /**
   * Removes the quota of a prefix. Rejects with CONDITION_FAILED if there is none.
   *
   * @example
   * await db.quotas.delete('orders/')
   */
  async delete(prefix: Key, options: CallOptions = {}): Promise<void> {
    await this.#client.attempt(() => this.#send(prefix, null, null, options))
  }

  /**
   * Lists all quotas with their use.
   *
   * @example
   * await db.quotas.list()
   */
  async list(options: CallOptions = {}): Promise<QuotaInfo[]> {
    const states: readonly MsgpackValue[] = await this.#client.attempt(() => {
      rejectUnknownOptions(options, knownOptions.call)
      return sendStoreQuery(this.#client, [quotaQueryOp], options)
    })
    return states.map(packed => {
      const { prefix, bytesMax, keysMax, bytes, keys, isCounting } = readQuotaState(packed)
      return { prefix: shownKey(prefix), maxBytes: bytesMax, maxKeys: keysMax, bytes, keys, counting: isCounting }
    })
  }

  #send(prefix: Key, bytesMax: number | null, keysMax: number | null, options: CallOptions): Promise<unknown> {
    rejectUnknownOptions(options, knownOptions.call)
    return this.#client.sendWrite(
      storeCommand({ op: 'quota', prefix: encodeBound(prefix), bytesMax, keysMax }),
      options
    )
  }
}

checkArgumentsOf('db.quotas', Quotas.prototype, { set: 3, delete: 2, list: 1 })
