// One transaction of `deleteWith`. A record is deleted only by a transaction that sees none of its dependants left.
//
// The step walks the tree depth first, and lists each record after all its dependants, until it is full. Its commit
// compares these queries, so it runs again if somebody has added a dependant. It writes only after the walk, because
// each query would otherwise have to go through all earlier deletions.
//
// Any beginning of that list can be deleted alone. So the walk and the writes each stop when their time is over.
import type { Env } from '../../base/env.ts'
import { refuseInput } from '../../base/errors/errors.ts'
import { quote } from '../../base/errors/message-text.ts'
import type { Entry } from '../../client/results.ts'
import type { TransactionAttempt } from '../../client/txn/transaction-attempt.ts'
import { decodeText, type Key, toBinaryString } from '../../client/values/encoding.ts'
import { type DeletionRule, type Matching, parseDependants } from './matching.ts'

/**
 * One round trip reads the first dependants of this many records. Both numbers are small, because the commit also
 * compares what the step has read in vain.
 */
const readAhead = { records: 32, dependants: 16 }

/** The first records of a matching. If they are fewer than `limit`, it has no others. */
interface Dependants {
  readonly matching: Matching
  readonly limit: number
  readonly records: readonly Entry<unknown>[]
}

interface FoundRecord {
  readonly rule: DeletionRule
  readonly key: Key
  /** The root has none. */
  readonly foundBy: Matching | undefined
  readonly dependants: readonly Dependants[]
}

export interface StepLimits {
  readonly records: number
  /** The time for the walk after its first record, and again for the writes. */
  readonly phaseMs: number
}

/** Call `collect` with the root, and then `apply`. */
export class DeletionStep {
  readonly #attempt: TransactionAttempt
  readonly #env: Pick<Env, 'now'>
  readonly #limits: StepLimits
  #walkEndsAt = Infinity
  /** The records to delete by their full keys, each after its dependants. */
  readonly #listed = new Map<string, FoundRecord>()
  /** The records whose dependants the walk has entered. Those that are not listed yet lead to the current one. */
  readonly #entered = new Set<string>()

  constructor(attempt: TransactionAttempt, env: Pick<Env, 'now'>, limits: StepLimits) {
    this.#attempt = attempt
    this.#env = env
    this.#limits = limits
  }

  get #room(): number {
    return this.#limits.records - this.#listed.size
  }

  get #mayRead(): boolean {
    return this.#room > 0 && this.#env.now() < this.#walkEndsAt
  }

  /** Lists the records with their dependants. Resolves with false if the step is full before that is done. */
  async collect(rule: DeletionRule, records: readonly Entry<unknown>[], foundBy?: Matching): Promise<boolean> {
    for (let next = 0; next < records.length; ) {
      if (rule.dependants ? !this.#mayRead : this.#room === 0) return false
      const batch = records.slice(next, (next += Math.min(readAhead.records, this.#room)))
      for (const found of await Promise.all(batch.map(record => this.#readAhead(rule, record, foundBy))))
        if (!(await this.#collectRecord(found))) return false
    }
    return true
  }

  /** Deletes at least the first listed record. `isLast` says that the root is among the deleted ones. */
  async apply(): Promise<{ readonly deleted: number; readonly isLast: boolean }> {
    const endsAt = this.#env.now() + this.#limits.phaseMs
    const deleted: FoundRecord[] = []
    for (const [name, found] of this.#listed) {
      const { rule, key, foundBy } = found
      const tx = rule.collection.joinTransaction(this.#attempt)
      // An earlier `onDelete` may have changed the record, or deleted it.
      const record = rule.onDelete && (await tx.get(key))
      if (record) await rule.onDelete(tx, record)
      // A record with a new parent must not be deleted. It cannot stay either, because its dependants are gone.
      const edited = this.#attempt.writes.byKey.get(name)?.value
      if (edited && foundBy?.stillIncludes(edited) === false)
        refuseInput(`\`onDelete\` has changed the reference of ${describe(found)}: do that before \`deleteWith\``)
      tx.delete(key)
      deleted.push(found)
      if (this.#env.now() >= endsAt) break
    }
    await this.#refuseNewDependants(deleted)
    return { deleted: deleted.length, isLast: deleted.at(-1)!.foundBy === undefined }
  }

  async #readAhead(rule: DeletionRule, record: Entry<unknown>, foundBy: Matching | undefined): Promise<FoundRecord> {
    const key = record.keyBytes ?? record.key
    const matchings = rule.dependants ? parseDependants(rule.dependants(record)) : []
    const limit = Math.min(readAhead.dependants, this.#room)
    const dependants = await Promise.all(matchings.map(matching => this.#read(matching, limit)))
    return { rule, key, foundBy, dependants }
  }

  async #read(matching: Matching, limit: number): Promise<Dependants> {
    return { matching, limit, records: await matching.read(this.#attempt, limit) }
  }

  async #collectRecord(found: FoundRecord): Promise<boolean> {
    const name = toBinaryString(storedKeyOf(found))
    if (this.#listed.has(name)) return true
    if (this.#entered.has(name))
      refuseInput(`${describe(found)} depends on itself: remove a reference of that cycle first`)
    this.#entered.add(name)
    for (const dependants of found.dependants) if (!(await this.#collectAll(dependants, 0))) return false
    if (this.#room === 0) return false
    if (this.#listed.size === 0) this.#walkEndsAt = this.#env.now() + this.#limits.phaseMs
    this.#listed.set(name, found)
    return true
  }

  async #collectAll({ matching, limit, records }: Dependants, collected: number): Promise<boolean> {
    if (!(await this.collect(matching.rule, records.slice(collected), matching))) return false
    if (records.length < limit) return true
    if (!this.#mayRead) return false
    // Records that another matching has listed take no room, so the limit at least doubles to get past them.
    return await this.#collectAll(await this.#read(matching, limit + Math.max(limit, this.#room)), limit)
  }

  /** The walk has not seen the writes of `onDelete`, so it repeats each query that one of them could match. */
  async #refuseNewDependants(deleted: readonly FoundRecord[]): Promise<void> {
    const puts = [...this.#attempt.writes.byKey].filter(([, { value }]) => value)
    const putsByPrefix = new Map<string, typeof puts>()
    for (const found of deleted) {
      for (const { matching } of found.dependants) {
        const prefix = toBinaryString(matching.rule.scope.namespace.prefix)
        if (!putsByPrefix.has(prefix))
          putsByPrefix.set(
            prefix,
            puts.filter(([name]) => name.startsWith(prefix))
          )
        if (!putsByPrefix.get(prefix)!.some(([, { value }]) => matching.mayInclude(value!))) continue
        const [added] = await matching.read(this.#attempt, 1)
        if (added)
          refuseInput(`\`onDelete\` has stored ${quote(added.key)}, which depends on the deleted ${describe(found)}`)
      }
    }
  }
}

function storedKeyOf({ rule, key }: FoundRecord): Uint8Array {
  return rule.scope.namespace.toStoredKey(key)
}

function describe(found: FoundRecord): string {
  return quote(decodeText(storedKeyOf(found)))
}
