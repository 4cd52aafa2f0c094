// The expected quotas: their use is added up from all entries for each command.
import type { OracleEntry, OracleHistory } from './history.ts'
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

  constructor(entries: Pick<OracleHistory, 'get' | 'range'>) {
    this.#entries = entries
  }

  /** Two nulls delete the quota. @throws OracleRefusal */
  set(prefix: string, limits: Limits): void {
    if (limits.bytesMax !== null || limits.keysMax !== null) this.#limits.set(prefix, limits)
    else if (!this.#limits.delete(prefix)) throw new OracleRefusal('CONDITION_FAILED')
    this.#useWhenSet.set(prefix, this.#use(prefix))
  }

  /** Each prefix with its limits and its use. */
  get states(): readonly (Limits & Use & { readonly prefix: string })[] {
    return [...this.#limits].map(([prefix, limits]) => ({ prefix, ...limits, ...this.#use(prefix) }))
  }

  /** Refuses changes that make a use larger, and larger than its limit or its overdraft. @throws OracleRefusal */
  check(writes: readonly Written[]): void {
    for (const [prefix, { bytesMax, keysMax }] of this.#limits) {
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
    const values = new Map<string, string | null>()
    for (const { key, value } of [...this.#entries.range(prefix, null), ...writes]) values.set(key, value)
    const stored = [...values].filter(([key, value]) => key.startsWith(prefix) && value !== null)
    return { bytes: stored.reduce((sum, [key, value]) => sum + key.length + value!.length, 0), keys: stored.length }
  }
}
