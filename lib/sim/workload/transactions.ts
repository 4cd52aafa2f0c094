// Transactions with comparisons in the built-in workload, checked against the expected store.
import { StrettoError } from '../../base/errors/errors.ts'
import type { Random } from '../../base/random.ts'
import type { Client } from '../../client/kv-client.ts'
import { type Comparison, cmp } from '../../client/txn/comparisons.ts'
import { type Op, type OpKind, op } from '../../client/txn/operations.ts'
import type { TxnCommand } from '../../protocol/kv/commands.ts'
import type { SimCluster } from '../cluster.ts'
import { latinTextOf } from '../latin-text.ts'
import type { OracleStore } from '../oracle/store.ts'
import type { OracleResult } from '../oracle/transaction.ts'
import { check, Violation } from '../oracle/violation.ts'
import type { Observations } from './observations.ts'
import type { CallTracker } from './workload.ts'

/** Keys that only transactions change: strings and numbers. */
const texts = ['m1', 'm2', 'm3', 'm4'] as const
const numbers = ['n1', 'n2'] as const
export const ranged = { from: 'm', to: 'o' } as const
const firstTexts = { from: 'm1', to: 'm3' } as const
/** Keys that transactions compare, some of them with leases. */
const compared = [...texts, ...numbers, 'a', 'p', 'x', 't700', 'l700.0'] as const

/** A key that never exists. Each transaction compares it with a unique value, which identifies the transaction. */
const nameKey = 'name of a transaction'
const relations = ['eq', 'ne', 'lt', 'gt'] as const
const stepsMax = 4
const appendedMax = 60

interface Done extends OracleResult {
  readonly revision: number
}

/** The result of an executed transaction. The response is absent if it was not kept. */
interface ObservedTransaction {
  readonly revision: number
  readonly succeeded?: boolean
  readonly responses?: readonly unknown[]
}

/** The part of the built-in workload that runs transactions. */
export class KvTransactions {
  readonly #calls: CallTracker
  readonly #observations: Observations
  readonly #oracle: OracleStore
  /** Executed transactions by name; then those that must never execute, because a client was told so. */
  readonly #done = new Map<string, Done>()
  readonly #notApplied = new Set<string>()

  constructor(cluster: SimCluster, calls: CallTracker, observations: Observations, store: OracleStore) {
    this.#calls = calls
    this.#observations = observations
    this.#oracle = store
    store.onTransaction = (txn, answer, revision) => {
      const name = nameOf(txn)
      if (name === null) return
      if (this.#done.has(name)) cluster.fail(new Violation('IO1', `${name} is executed twice`))
      if (this.#notApplied.has(name))
        cluster.fail(new Violation('IO1', `${name} is executed, and was reported as not applied`))
      this.#done.set(name, { ...answer, revision })
    }
  }

  async change(store: Client, process: number, random: Random): Promise<void> {
    const name = `txn ${this.#observations.newValue(process)}`
    const known = this.#observations.revision
    const compares = Array.from({ length: random.below(4) }, () => this.#compare(random))
    const [onTrue, onFalse] = [this.#steps(name, random), this.#steps(`${name} else`, random)]
    const txn = store
      .txn()
      .if(cmp(nameKey).value.ne(name), ...compares)
      .then(...onTrue)
      .else(...onFalse)
    try {
      this.#check(name, known, await this.#calls.make(process, name, () => txn.commit()))
    } catch (error) {
      if (!(error instanceof StrettoError)) throw error
      if (error.fate === 'not-applied') this.#recordNotApplied(name)
      else if (error.operationId !== undefined) await this.#resolve(store, process, name, error.operationId)
    }
  }

  async #resolve(store: Client, process: number, name: string, operationId: string): Promise<void> {
    try {
      const resolution = await this.#calls.make(process, 'resolve', () => store.resolve(operationId))
      if (resolution === 'not-applied') this.#recordNotApplied(name)
      else if (resolution !== 'expired') this.#check(name, 0, resolution.applied)
    } catch (error) {
      if (!(error instanceof StrettoError)) throw error
    }
  }

  #recordNotApplied(name: string): void {
    this.#notApplied.add(name)
    check(!this.#done.has(name), 'IO1', () => `${name} is reported as not applied, and was executed`)
  }

  #check(name: string, known: number, { revision, succeeded, responses }: ObservedTransaction): void {
    this.#observations.observeRevision(revision)
    const done = this.#done.get(name)
    if (done === undefined) throw new Violation('IO1', `${name} is reported as applied, and was never executed`)
    check(revision >= known, 'IK1', () => `${name} has revision ${revision}, and ${known} was known before`)
    check(revision === done.revision, 'IK1', () => `${name} returns revision ${revision} instead of ${done.revision}`)
    check(succeeded === undefined || succeeded === done.succeeded, 'IK1', () => `${name} returns the wrong branch`)
    if (responses === undefined) return
    const [returned, expected] = [responses, done.responses].map(each => JSON.stringify(each, withoutLeases))
    check(returned === expected, 'IK1', () => `${name} returns ${returned} instead of ${expected}`)
  }

  /** A comparison close to the current state, so that it holds in about half of the cases. */
  #compare(random: Random): Comparison<string> {
    const relation = relations[random.below(relations.length)]!
    const key = compared[random.below(compared.length)]!
    const entry = this.#oracle.history.get(key)
    const near = (number: number): number => Math.max(0, number + random.below(3) - 1)
    switch (random.below(7)) {
      case 0:
        return cmp(key).version[relation](near(entry?.version ?? 0))
      case 1:
        return cmp(key).createRevision[relation](near(entry?.createRevision ?? 0))
      case 2:
        return cmp(key).modRevision[relation](near(entry?.modRevision ?? 0))
      case 3:
        return cmp(key).value[relation](entry?.value ?? 'none')
      case 4:
        return cmp(key).lease[relation === 'lt' ? 'eq' : relation](0)
      case 5:
        return cmp(ranged).modRevision.lt(this.#oracle.revision + 1 - random.below(20))
      default:
        return cmp(firstTexts).value[relation](this.#oracle.history.get('m1')?.value ?? 'none')
    }
  }

  /** The operations of one branch. Each key is changed at most once. */
  #steps(name: string, random: Random, left: string[] = [...texts, ...numbers], depth = 0): Op<OpKind, string>[] {
    const steps: Op<OpKind, string>[] = []
    const count = random.below(1 + stepsMax)
    for (let number = 0; number < count; number++) {
      const dice = random.below(12)
      if (dice < 3) steps.push(readOf(random))
      else if (dice === 3 && firstTextsIn(left)) {
        left.splice(0, left.length, ...left.filter(key => key > 'm2'))
        steps.push(op.deleteRange(firstTexts))
      } else if (dice === 4 && depth < 2) {
        // Both branches may change the remaining keys, and no later operation may.
        const compares = [this.#compare(random)]
        const onTrue = this.#steps(`${name}.${number}`, random, [...left], depth + 1)
        const onFalse = this.#steps(`${name}.${number} else`, random, left, depth + 1)
        // oxlint-disable-next-line unicorn/no-thenable -- a list, and nothing that is awaited
        steps.push(op.txn({ if: compares, then: onTrue, else: onFalse }))
        left.length = 0
      } else if (left.length > 0) {
        const [key] = left.splice(random.below(left.length), 1)
        steps.push(this.#changeOf(key!, `${name}.${number}`, random))
      }
    }
    return steps
  }

  #changeOf(key: string, value: string, random: Random): Op<OpKind, string> {
    const previous = random.below(2) === 0
    const dice = random.below(6)
    if (key.startsWith('n')) {
      const by = random.below(9) - 4
      return dice < 3 ? op.add(key, by) : dice === 3 ? op.min(key, by) : op.max(key, by)
    }
    if (dice === 0) return op.delete(key, { previous })
    const { length } = this.#oracle.history.get(key)?.value ?? ''
    return dice === 1 && length < appendedMax ? op.append(key, `+${value}`) : op.put(key, value, { previous })
  }
}

function firstTextsIn(left: readonly string[]): boolean {
  return left.includes('m1') && left.includes('m2')
}

function readOf(random: Random): Op<OpKind, never> {
  const dice = random.below(4)
  if (dice < 2) return op.get(compared[random.below(compared.length)]!)
  if (dice === 2) return op.count(ranged)
  const limit = random.below(2) === 0 ? {} : { limit: 1 + random.below(3) }
  return op.getRange({ ...ranged, ...limit, reverse: random.below(2) === 0, keysOnly: random.below(3) === 0 })
}

function nameOf({ compares }: TxnCommand): string | null {
  const named = compares.find(({ from, to }) => to === undefined && latinTextOf(from) === nameKey)
  return named === undefined ? null : latinTextOf(named.operand as Uint8Array)
}

function withoutLeases(name: string, value: unknown): unknown {
  return name === 'leaseId' ? undefined : value
}
