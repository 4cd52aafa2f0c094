// The expected quotas: their use is added up from all entries for each command.
import type { OracleEntry, OracleHistory } from './history.ts'
import type { OracleIndexes } from './indexes/indexes.ts'
import { OracleRefusal } from './transaction.ts'

interface Limits {
  readonly bytesMax: number | null
  readonly keysMax: number | null
}

interface Use {
  readonly bytes: number
  readonly keys: number
}

type Written = Pick<OracleEntry, 'key'> & { readonly value: string | null }

/** The quotas of the reference model. */
export class OracleQuotas {
  readonly #limits = new Map<string, Limits>()
  readonly #useWhenSet = new Map<string, Use>()
  readonly #entries: Pick<OracleHistory, 'get' | 'range'>
  readonly #indexes: OracleIndexes
  /** These quotas refuse nothing yet. A run has so few keys that one step counts all of a quota. */
  readonly #uncounted = new Set<string>()

  constructor(entries: Pick<OracleHistory, 'get' | 'range'>, indexes: OracleIndexes) {
    this.#entries = entries
    this.#indexes = indexes
  }

  /** Two nulls delete the quota. @throws OracleRefusal */
  set(prefix: string, limits: Limits): void {
    if (limits.bytesMax === null && limits.keysMax === null) {
      if (!this.#limits.delete(prefix)) throw new OracleRefusal('CONDITION_FAILED')
      this.#uncounted.delete(prefix)
      return
    }
    if (!this.#limits.has(prefix)) this.#uncounted.add(prefix)
    this.#limits.set(prefix, limits)
    this.#useWhenSet.set(prefix, this.#use(prefix))
    this.countNext()
  }

  /** An index of the keys with this prefix was dropped. */
  countAgain(records: string): void {
    for (const prefix of this.#limits.keys())
      if (prefix.startsWith(records) || records.startsWith(prefix)) this.#uncounted.add(prefix)
  }

  /** Counts the oldest quota that needs it. */
  countNext(): void {
    const prefix = [...this.#limits.keys()].find(each => this.#uncounted.has(each))
    if (prefix === undefined) return
    this.#uncounted.delete(prefix)
    this.#useWhenSet.set(prefix, this.#use(prefix))
  }

  /** Each prefix with its limits and its use. */
  get states(): readonly (Limits & Use & { readonly prefix: string })[] {
    return [...this.#limits].map(([prefix, limits]) => ({ ...limits, prefix, ...this.#use(prefix) }))
  }

  /** Refuses changes that make a use larger, and larger than its limit or its overdraft. @throws OracleRefusal */
  check(writes: readonly Written[]): void {
    for (const [prefix, { bytesMax, keysMax }] of this.#limits) {
      if (this.#uncounted.has(prefix)) continue
      const before = this.#use(prefix)
      const after = this.#use(prefix, writes)
      const others = writes.filter(write => !this.#growsByMove(write))
      const withoutMoves = others.length === writes.length ? after : this.#use(prefix, others)
      const exceeds = (unit: keyof Use, limit: number | null): boolean => {
        if (limit === null || after[unit] <= before[unit]) return false
        if (withoutMoves[unit] > before[unit]) return after[unit] > limit
        return after[unit] > 3 * Math.max(limit, this.#useWhenSet.get(prefix)![unit]) + (unit === 'keys' ? 100 : 16_384)
      }
      if (exceeds('bytes', bytesMax) || exceeds('keys', keysMax)) throw new OracleRefusal('QUOTA_EXCEEDED')
    }
  }

  /** Whether the write makes a key of a job queue larger without adding a job, a result or a long error. */
  #growsByMove({ key, value }: Written): boolean {
    const rest = /\0jobqueue\0[^\0]+\0(.*)/s.exec(key)?.[1]
    if (rest === undefined || value === null || rest.startsWith('result/')) return false
    const before = this.#entries.get(key)?.value.length ?? -1
    return value.length > before && (!rest.startsWith('job/') || value.length <= 2 * before)
  }

  #use(prefix: string, writes: readonly Written[] = []): Use {
    const records = new Map([...this.#entries.range(prefix, null), ...writes].map(record => [record.key, record]))
    const sizes = [...records.values()]
      .filter((record): record is OracleEntry => record.key.startsWith(prefix) && record.value !== null)
      .map(record => record.key.length + record.value.length + this.#indexes.quotaBytesOf(record))
    return { bytes: sizes.reduce((sum, size) => sum + size, 0), keys: sizes.length }
  }
}
