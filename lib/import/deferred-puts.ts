// Holds the puts that an index has refused, because a later write of the same import may free their unique values.
import { StrettoError } from '../base/errors/errors.ts'
import type { PutOptions } from '../client/options.ts'
import { putOfAnySize } from '../client/put-value.ts'
import type { Store } from '../client/store.ts'
import { touchedKeysMax } from '../protocol/kv/commands.ts'
import { keyText } from '../protocol/kv/key-text.ts'
import { batchesOf } from './batches.ts'
import { indexRefusalOf } from './index-refusal.ts'
import { orderForUniqueIndexes } from './unique-order.ts'

export interface DeferredPut extends Pick<PutOptions, 'lease' | 'ttl'> {
  readonly key: Uint8Array
  readonly value: Uint8Array
  /** Why the put was refused most recently. */
  refusal: string
}

/** The refused puts of an import, at most one for each key. */
export class DeferredPuts<Put extends DeferredPut> {
  readonly #db: Store<Uint8Array>
  readonly #puts = new Map<string, Put>()

  constructor(db: Store<Uint8Array>) {
    this.#db = db
  }

  get remaining(): Put[] {
    return [...this.#puts.values()]
  }

  add(put: Put): void {
    this.#puts.set(keyText(put.key), put)
  }

  /** Call it for each later write of a key, which the deferred put must not replace. Returns true if there was one. */
  discard(key: Uint8Array): boolean {
    return this.#puts.size > 0 && this.#puts.delete(keyText(key))
  }

  /** Writes the puts that the indexes accept in some order or together, and returns their number. */
  async write(): Promise<number> {
    const { remaining } = this
    if (remaining.length === 0) return 0
    const groups = await orderForUniqueIndexes(this.#db, remaining, ({ key, value }) => [{ key: keyText(key), value }])
    const byLastPut = new Map(groups.map(group => [group.at(-1)!, group]))
    // The cluster executes the writes of a client in the order in which they are sent.
    for await (const batch of batchesOf(groups.flat()))
      await Promise.all(batch.filter(put => byLastPut.has(put)).map(put => this.#commit(byLastPut.get(put)!)))
    return remaining.length - this.#puts.size
  }

  async #commit(group: readonly Put[]): Promise<void> {
    try {
      // A much longer list would not even fit into the arguments of a call.
      if (group.length > touchedKeysMax)
        throw new StrettoError('TOO_LARGE', `a transaction can change only ${touchedKeysMax} keys`)
      await this.#db
        .txn()
        .then(...group.map(put => putOfAnySize(put.key, put.value, put)))
        .commit()
      for (const { key } of group) this.discard(key)
    } catch (error) {
      const isTooLarge = error instanceof StrettoError && error.code === 'TOO_LARGE'
      const text = indexRefusalOf(error)?.text ?? (isTooLarge ? error.message : null)
      if (text === null) throw error
      const refusal =
        group.length === 1 ? text : `${group.length} records must exchange their unique values at once, but ${text}`
      for (const put of group) put.refusal = refusal
    }
  }
}
