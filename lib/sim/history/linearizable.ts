// Decides whether a history is linearizable. If not, finds its shortest prefix that is not.

import type { HistoryOperation } from './history.ts'
import { type OperationInterval, toIntervals } from './interval.ts'
import { OrderSearch } from './order-search.ts'
import { PossibleWriters } from './possible-writers.ts'
import type { Dependencies, ModelKey, SequentialModel } from './sequential-model.ts'

export interface Verdict<S, I, O> {
  /** Null if undecided within the limit. */
  readonly valid: boolean | null
  readonly operations: number
  /** Number of independent parts, which have no key in common. */
  readonly partitions: number
  /** Number of configurations searched. */
  readonly configurations: number
  readonly counterexample?: Counterexample<S, I, O>
}

export interface Counterexample<S, I, O> {
  /** Keys of this part of the history; empty if the model has none. */
  readonly keys: readonly ModelKey[]
  /**
   * The operations called before the last answer, in the order of their calls. Without that answer they have an order.
   */
  readonly operations: readonly HistoryOperation<I, O>[]
  /** The operation whose result is impossible. */
  readonly stuck: HistoryOperation<I, O>
  /** Up to eight states that the other operations may have led to. */
  readonly states: readonly S[]
}

export interface CheckOptions {
  /** Limit of configurations for each part of the history, after which the result is undecided. */
  readonly configurationsMax?: number
}

export const configurationsMaxDefault = 1_000_000

/** Limit for finding the states of a counterexample, which are only for messages. */
const statesConfigurationsMax = 10_000

/** Checks a history. Reports the first part that is not linearizable. */
export function checkLinearizable<S, I, O>(
  operations: readonly HistoryOperation<I, O>[],
  model: SequentialModel<S, I, O>,
  { configurationsMax = configurationsMaxDefault }: CheckOptions = {}
): Verdict<S, I, O> {
  const parts = partitionsOf(operations, model)
  const counts = { operations: operations.length, partitions: parts.length }
  let valid: boolean | null = true
  let configurations = 0
  for (const part of parts) {
    const check = new PartCheck(part, model, configurationsMax)
    const result = check.upTo(Number.POSITIVE_INFINITY)
    configurations += result.configurations
    if (result.valid === false) {
      return { valid: false, ...counts, configurations, counterexample: check.shortest(result) }
    }
    if (result.valid === null) valid = null
  }
  return { valid, ...counts, configurations }
}

interface Result<I, O> {
  readonly valid: boolean | null
  readonly configurations: number
  /** The operation that the search could not place. */
  readonly stuck: OperationInterval<I, O> | null
}

class PartCheck<S, I, O> {
  readonly #operations: readonly HistoryOperation<I, O>[]
  readonly #keys: readonly ModelKey[]
  readonly #model: SequentialModel<S, I, O>
  readonly #configurationsMax: number

  constructor(
    { operations, keys }: HistoryPartition<I, O>,
    model: SequentialModel<S, I, O>,
    configurationsMax: number
  ) {
    this.#operations = operations
    this.#keys = keys
    this.#model = model.simplerFor?.(operations.map(({ input }) => input)) ?? model
    this.#configurationsMax = configurationsMax
  }

  /** Checks the history up to and including that position. */
  upTo(position: number): Result<I, O> {
    const preprocessed = this.#preprocess(toIntervals(this.#operations, this.#model, position))
    if ('impossible' in preprocessed) return { valid: false, configurations: 0, stuck: preprocessed.impossible }
    const search = new OrderSearch(preprocessed.items, this.#model, preprocessed.possibleWriters)
    const valid = search.run(this.#configurationsMax)
    return { valid, configurations: search.configurations, stuck: search.furthest }
  }

  /** Every prefix of a linearizable history is linearizable, so a binary search finds the shortest one that is not. */
  shortest(whole: Result<I, O>): Counterexample<S, I, O> {
    const answered = this.#operations
      .filter(operation => operation.outcome === 'ok')
      .toSorted((a, b) => a.ended - b.ended)
    let lastValid = -1
    let firstInvalid = answered.length - 1
    // Usually it ends where the search got stuck.
    const guess = answered.findIndex(operation => operation === whole.stuck?.operation)
    let next = guess
    while (firstInvalid - lastValid > 1) {
      const at = next > lastValid && next < firstInvalid ? next : (lastValid + firstInvalid) >> 1
      next = at === guess ? guess - 1 : -1
      if (this.upTo(answered[at]!.ended).valid === false) firstInvalid = at
      else lastValid = at
    }
    const stuck = answered[firstInvalid]!
    const operations = this.#operations.filter(({ invoked }) => invoked < stuck.ended)
    return { keys: this.#keys, operations, stuck, states: this.#statesBefore(stuck) }
  }

  #statesBefore(stuck: HistoryOperation<I, O>): readonly S[] {
    const items = toIntervals(this.#operations, this.#model, stuck.ended).filter(({ operation }) => operation !== stuck)
    const preprocessed = this.#preprocess(items)
    return 'impossible' in preprocessed
      ? []
      : new OrderSearch(preprocessed.items, this.#model, preprocessed.possibleWriters).states(statesConfigurationsMax)
  }

  #preprocess(items: readonly OperationInterval<I, O>[]): Preprocessed<I, O> {
    const { dependencies } = this.#model
    return dependencies === undefined ? { items, possibleWriters: null } : preprocess(items, dependencies, this.#keys)
  }
}

/** The remaining operations, or one whose result is impossible in every order. */
type Preprocessed<I, O> =
  | { readonly items: readonly OperationInterval<I, O>[]; readonly possibleWriters: PossibleWriters<I, O> | null }
  | { readonly impossible: OperationInterval<I, O> }

/** Limit of rounds: further ones rarely narrow the intervals. */
const roundsMax = 8

/**
 * Removes unknown operations whose writes no operation can have observed: they do not affect the result. If only one
 * operation can have written an observed value, it took effect, and before the observation. Changes the items.
 */
function preprocess<S, I, O>(
  all: readonly OperationInterval<I, O>[],
  dependencies: Dependencies<S, I, O>,
  keys: readonly ModelKey[]
): Preprocessed<I, O> {
  let items = all
  for (let round = 0; ; round++) {
    const possibleWriters = new PossibleWriters(items, dependencies, keys)
    for (const item of items) item.observed = possibleWriters.isObserved(item)
    const impossible = items.findLast(item => item.certain && !possibleWriters.isPossible(item))
    if (impossible !== undefined) return { impossible }
    const kept = items.filter(item => item.certain || item.observed)
    const narrowed = narrow(items, possibleWriters)
    if (round === roundsMax || (!narrowed && kept.length === items.length)) return { items, possibleWriters }
    items = kept
  }
}

/**
 * Narrows the intervals of readers and of their only writers.
 * From the last to the first, since each result helps with the earlier ones.
 */
function narrow<I, O>(items: readonly OperationInterval<I, O>[], possibleWriters: PossibleWriters<I, O>): boolean {
  let narrowed = false
  for (let at = items.length - 1; at >= 0; at--) {
    const reader = items[at]!
    if (!reader.certain) continue
    for (const { onlyWriter } of possibleWriters.observedValuesOf(reader)) {
      if (onlyWriter === null) continue
      if (!onlyWriter.certain || onlyWriter.ended > reader.ended || reader.invoked < onlyWriter.invoked) narrowed = true
      onlyWriter.certain = true
      onlyWriter.ended = Math.min(onlyWriter.ended, reader.ended)
      onlyWriter.hint = Math.min(onlyWriter.hint, reader.hint)
      reader.invoked = Math.max(reader.invoked, onlyWriter.invoked)
    }
  }
  return narrowed
}

interface HistoryPartition<I, O> {
  readonly keys: readonly ModelKey[]
  /** In the order of the calls. */
  readonly operations: readonly HistoryOperation<I, O>[]
}

/**
 * Splits a history into parts without a common key, which can be checked separately (Herlihy and Wing). They are in the
 * order of their first calls.
 */
function partitionsOf<S, I, O>(
  operations: readonly HistoryOperation<I, O>[],
  model: SequentialModel<S, I, O>
): HistoryPartition<I, O>[] {
  if (model.keysOf === undefined) return operations.length === 0 ? [] : [{ keys: [], operations }]
  const sets = new DisjointSets()
  const firstKeys = operations.map(({ input }) => sets.union(model.keysOf?.(input) ?? []))
  const parts = new Map<ModelKey, { keys: ModelKey[]; operations: HistoryOperation<I, O>[] }>()
  operations.forEach((operation, at) => {
    const first = firstKeys[at]
    if (first === undefined) return
    const name = sets.find(first)
    const part = parts.get(name)
    if (part === undefined) parts.set(name, { keys: [], operations: [operation] })
    else part.operations.push(operation)
  })
  for (const key of sets.keys) parts.get(sets.find(key))!.keys.push(key)
  return [...parts.values()]
}

/** A union-find structure with path halving: each set of keys is represented by one of them. */
class DisjointSets {
  readonly #parents = new Map<ModelKey, ModelKey>()

  /** In the order of first use. */
  get keys(): Iterable<ModelKey> {
    return this.#parents.keys()
  }

  /** Merges the sets of these keys, and returns the first key. */
  union(keys: readonly ModelKey[]): ModelKey | undefined {
    const [first] = keys
    for (const key of keys) {
      if (!this.#parents.has(key)) this.#parents.set(key, key)
      this.#parents.set(this.find(key), this.find(first!))
    }
    return first
  }

  find(key: ModelKey): ModelKey {
    let root = key
    for (let parent = this.#parents.get(root)!; parent !== root; parent = this.#parents.get(root)!) {
      this.#parents.set(root, this.#parents.get(parent)!)
      root = parent
    }
    return root
  }
}
