// Sorts and filters the entries of a range where the store cannot. It sorts in runs, to avoid stalling the node.
import type { Env } from '../../base/env.ts'
import type { EarlierParts } from '../response-parts.ts'
import type { KeyValue, RangeRequest } from '../wire/messages.ts'
import { type Arranged, arrange, comparisonOf } from './key-range.ts'

/** A run ends with whichever comes first. */
const runEntriesMax = 8_192
const runBytesMax = 1_048_576
/** Memory of an entry besides its key and its value. */
const entryBytes = 400

/** Collects the entries of a range, and returns them in the requested order. */
export class ArrangedEntries {
  readonly #env: Pick<Env, 'defer'>
  readonly #request: RangeRequest
  readonly #memory: Pick<EarlierParts<never>, 'hold'>
  #run: KeyValue[] = []
  #runBytes = 0
  #runs: (readonly KeyValue[])[] = []
  /** A run had more entries than the limit. */
  #isCut = false

  constructor(env: Pick<Env, 'defer'>, request: RangeRequest, memory: Pick<EarlierParts<never>, 'hold'>) {
    this.#env = env
    this.#request = request
    this.#memory = memory
  }

  /** Call it in the order of the keys. @throws EtcdError if all together take too much memory */
  add(kv: KeyValue): null {
    this.#run.push(kv)
    this.#runBytes += kv.key.length + kv.value.length
    if (this.#run.length >= runEntriesMax || this.#runBytes >= runBytesMax) this.#endRun()
    return null
  }

  async end(): Promise<Arranged> {
    if (this.#runs.length === 0) return arrange(this.#run, this.#request)
    this.#endRun()
    while (this.#runs.length > 1) {
      const merged: (readonly KeyValue[])[] = []
      for (let at = 0; at < this.#runs.length; at += 2) {
        merged.push(await this.#merge(this.#runs[at]!, this.#runs[at + 1] ?? []))
      }
      this.#runs = merged
    }
    const [all] = this.#runs as [readonly KeyValue[]]
    const { limit, keysOnly } = this.#request
    const kvs = limit > 0 ? all.slice(0, limit) : all
    const shown = keysOnly ? kvs.map(kv => ({ ...kv, value: new Uint8Array(0) })) : kvs
    return { kvs: shown, more: this.#isCut || kvs.length < all.length }
  }

  #endRun(): void {
    // Values may be needed to sort.
    const { kvs, more } = arrange(this.#run, { ...this.#request, keysOnly: false })
    this.#isCut ||= more
    this.#memory.hold(kvs.reduce((sum, { key, value }) => sum + entryBytes + key.length + value.length, 0))
    this.#runs.push(kvs)
    this.#run = []
    this.#runBytes = 0
  }

  /** Entries that are equal stay in the order of their keys. */
  async #merge(first: readonly KeyValue[], second: readonly KeyValue[]): Promise<readonly KeyValue[]> {
    const compare = comparisonOf(this.#request)
    const merged: KeyValue[] = []
    let [at, other] = [0, 0]
    while (at < first.length || other < second.length) {
      const isFirst = other === second.length || (at < first.length && compare(first[at]!, second[other]!) <= 0)
      merged.push(isFirst ? first[at++]! : second[other++]!)
      if (merged.length % runEntriesMax === 0) await new Promise<void>(resolve => this.#env.defer(resolve))
    }
    return merged
  }
}
