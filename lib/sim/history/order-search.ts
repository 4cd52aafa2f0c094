// Searches for a valid sequential order of operations, after Wing and Gong, and Lowe.

import { EquivalentUnknowns } from './equivalent-unknowns.ts'
import type { OperationInterval } from './interval.ts'
import type { PossibleWriters } from './possible-writers.ts'
import { RequiredWrites } from './required-writes.ts'
import type { Dependencies, SequentialModel } from './sequential-model.ts'

/**
 * One state of the search: the operations placed so far, and the model state that they lead to. The next one can be:
 *
 * - An operation that changes nothing. It is placed as soon as it fits, without another try later: an order that has it
 *   later is also valid with it here.
 * - A certain operation, if no operation still to be placed was answered before its call.
 * - An unknown operation that changes the state, of each kind the one called first. It is optional, so it is only
 *   placed if the next operation needs it: one that would lead to another state without it, and that could not come
 *   before it. Orders without it, or with it later, are searched anyway.
 *
 * No operation is placed that removes a value which another one still has to read and nothing can write again. In
 * a model with one register, a write that is never read is placed together with the write that replaces it, and
 * alone only if it must be.
 */
interface Configuration<S> {
  readonly state: S
  /** Certain operations by number; unknown ones by kind, as `~kind`. */
  readonly choices: readonly number[]
  next: number
  /** What was placed on the way here, in order. */
  readonly placed: readonly number[]
  /** The kind of unknown operation that was used on the way here, or -1. */
  readonly kind: number
}

/** An unknown operation just placed, as long as nothing has needed it. */
interface Idle<S, I, O> {
  readonly before: S
  readonly item: OperationInterval<I, O>
}

/** More states than this are not reported. */
const statesMax = 8

/** A depth-first search for a linearization of one history. */
export class OrderSearch<S, I, O> {
  readonly #dependencies: Dependencies<S, I, O> | undefined
  readonly #steps: StateCache<S, I, O>
  /** The certain operations, in the order of their calls. */
  readonly #items: readonly OperationInterval<I, O>[]
  readonly #unknown: EquivalentUnknowns<S, I, O>
  readonly #possibleWriters: PossibleWriters<I, O> | null
  readonly #requiredWrites: RequiredWrites<S, I, O> | null
  readonly #reads: readonly boolean[]
  readonly #unobserved: readonly boolean[]
  /** The order in which candidates are tried, by number. */
  readonly #ranks: Int32Array
  readonly #unplaced: PendingOperations
  readonly #explored = new VisitedConfigurations()
  readonly #stack: Configuration<S>[] = []
  /** States after all operations are placed. */
  readonly #ends = new Set<S>()
  #furthest: OperationInterval<I, O> | null = null

  constructor(
    items: readonly OperationInterval<I, O>[],
    model: SequentialModel<S, I, O>,
    possibleWriters: PossibleWriters<I, O> | null
  ) {
    const { dependencies } = model
    const unknown = items.filter(item => !item.certain)
    this.#dependencies = dependencies
    this.#steps = new StateCache(model)
    this.#items = items.filter(item => item.certain).toSorted((a, b) => a.invoked - b.invoked)
    this.#unknown = new EquivalentUnknowns(unknown, model)
    this.#possibleWriters = possibleWriters
    this.#requiredWrites =
      dependencies === undefined || possibleWriters === null
        ? null
        : new RequiredWrites(this.#items, unknown, possibleWriters, dependencies)
    this.#reads = this.#items.map(({ input }) => model.isReadOnly(input))
    this.#unobserved = this.#items.map(({ input, observed }) => !observed && this.#isBlindWrite(input))
    this.#ranks = ranksOf(this.#items)
    this.#unplaced = new PendingOperations(this.#items.length)
  }

  get configurations(): number {
    return this.#explored.count
  }

  /** The operation that stopped the search at its furthest point. */
  get furthest(): OperationInterval<I, O> | null {
    return this.#furthest
  }

  /** Returns whether there is a valid order; null if that is undecided after `configurationsMax` configurations. */
  run(configurationsMax: number): boolean | null {
    const isWhole = this.#search(configurationsMax, 1)
    return this.#ends.size > 0 || (isWhole ? false : null)
  }

  /** Some of the states that valid orders lead to. */
  states(configurationsMax: number): readonly S[] {
    this.#search(configurationsMax, statesMax)
    return [...this.#ends]
  }

  /** Returns false if there is more to search. */
  #search(configurationsMax: number, endsMax: number): boolean {
    this.#enter(this.#steps.init(), [], -1, null)
    while (this.#ends.size < endsMax && this.#explored.count < configurationsMax) {
      const configuration = this.#stack.at(-1)
      if (configuration === undefined) return true
      const choice = configuration.choices[configuration.next++]
      if (choice === undefined) {
        this.#stack.pop()
        this.#backtrack(configuration.placed, configuration.kind)
      } else if (choice >= 0) this.#place(configuration.state, choice)
      else this.#use(configuration.state, ~choice)
    }
    return false
  }

  #place(state: S, number: number): void {
    const { input } = this.#items[number]!
    const next = this.#steps.after(state, this.#items[number]!)
    if (next === undefined) return
    const placed = this.#isBlindWrite(input) ? this.#takeUnobserved(number) : []
    this.#take(number, placed)
    if (this.#isLost(state, next, input)) this.#backtrack(placed, -1)
    else this.#enter(next, placed, -1, null)
  }

  #use(state: S, kind: number): void {
    const item = this.#unknown.next(kind)
    const { input } = item
    const next = this.#steps.after(state, item)
    if (next === undefined) return
    const isIdle = state !== next
    const placed = this.#isBlindWrite(input) ? this.#takeUnobserved(-1) : []
    // An operation that does not change the state may still have been needed to replace an unobserved value.
    if (!isIdle && placed.length === 0) return
    this.#unknown.used[kind]!++
    this.#requiredWrites?.placed(item)
    if (this.#isLost(state, next, input)) this.#backtrack(placed, kind)
    else this.#enter(next, placed, kind, isIdle ? { before: state, item } : null)
  }

  /**
   * Continues in `state`: places read-only operations and finds the possible next ones. Goes back if this configuration
   * was searched before.
   */
  #enter(state: S, placed: number[], kind: number, idle: Idle<S, I, O> | null): void {
    const unplaced = this.#unplaced
    const placedBefore = placed.length
    const ready: number[] = []
    let stuck = -1
    let firstEnd = Number.POSITIVE_INFINITY
    let number = unplaced.first
    for (; number < unplaced.end; number = unplaced.after(number)) {
      const item = this.#items[number]!
      if (item.invoked > firstEnd) break
      if (this.#reads[number] === true && this.#steps.after(state, item) !== undefined) {
        this.#take(number, placed)
        continue
      }
      ready.push(number)
      if (item.ended >= firstEnd) continue
      firstEnd = item.ended
      stuck = number
    }
    if (stuck < 0) {
      this.#ends.add(state)
      this.#backtrack(placed, kind)
      return
    }
    if (firstEnd > (this.#furthest?.ended ?? -1)) this.#furthest = this.#items[stuck]!
    const all = this.#choices(ready, stuck, firstEnd)
    const choices = idle === null || placed.length > placedBefore ? all : this.#choicesThatNeed(idle, state, all)
    // Every placed operation was called before the one at which the loop above has ended.
    if (
      choices.length > 0 &&
      this.#explored.add(unplaced.key(number) + this.#steps.codeOf(state), this.#unknown.used)
    ) {
      this.#stack.push({ state, choices, next: 0, placed, kind })
    } else this.#backtrack(placed, kind)
  }

  #choices(ready: readonly number[], stuck: number, firstEnd: number): number[] {
    const choices = ready
      .filter(number => this.#reads[number] === false && (this.#unobserved[number] === false || number === stuck))
      .sort((a, b) => this.#ranks[a]! - this.#ranks[b]!)
    if (this.#unknown.size === 0) return choices
    for (const kind of this.#kindsToTry(ready, firstEnd)) {
      if (this.#requiredWrites?.isNeeded(this.#unknown.next(kind).input) !== false) choices.push(~kind)
    }
    return choices
  }

  /** In a model with one register, the operation after an unknown one must observe its value. */
  #kindsToTry(ready: readonly number[], firstEnd: number): readonly number[] {
    const possibleWriters = this.#possibleWriters
    if (possibleWriters === null || this.#dependencies?.isBlindWrite === undefined) return this.#unknown.ready(firstEnd)
    const names = ready.flatMap(number =>
      possibleWriters.observedValuesOf(this.#items[number]!).map(({ name }) => name)
    )
    return this.#unknown.readyToWrite(names, firstEnd)
  }

  /**
   * After an unknown operation that nothing has needed yet: only operations that would have another effect without it,
   * or before it.
   */
  #choicesThatNeed(idle: Idle<S, I, O>, state: S, choices: readonly number[]): number[] {
    return choices.filter(choice => {
      const item = choice >= 0 ? this.#items[choice]! : this.#unknown.next(~choice)
      const after = this.#steps.after(state, item)
      if (after === undefined) return false
      const without = this.#steps.after(idle.before, item)
      if (without === undefined || choice < 0) return without !== after
      return without !== after && this.#steps.after(without, idle.item) !== after
    })
  }

  #isBlindWrite(input: I): boolean {
    return this.#dependencies?.isBlindWrite?.(input) === true
  }

  #isLost(state: S, next: S, input: I): boolean {
    return state !== next && this.#requiredWrites?.isLost(state, input) === true
  }

  /**
   * Places the unobserved operations that can come next, except `number`: the next placed operation replaces their
   * values.
   */
  #takeUnobserved(number: number): number[] {
    const placed: number[] = []
    const unplaced = this.#unplaced
    let firstEnd = Number.POSITIVE_INFINITY
    for (let at = unplaced.first; at < unplaced.end; at = unplaced.after(at)) {
      const { invoked, ended } = this.#items[at]!
      if (invoked > firstEnd) break
      if (this.#unobserved[at] === true && at !== number) this.#take(at, placed)
      else firstEnd = Math.min(firstEnd, ended)
    }
    return placed
  }

  #take(number: number, placed: number[]): void {
    this.#unplaced.take(number)
    this.#requiredWrites?.placed(this.#items[number]!)
    placed.push(number)
  }

  #backtrack(placed: readonly number[], kind: number): void {
    for (let at = placed.length - 1; at >= 0; at--) {
      this.#unplaced.putBack(placed[at]!)
      this.#requiredWrites?.putBack(this.#items[placed[at]!]!)
    }
    if (kind < 0) return
    this.#unknown.used[kind]!--
    this.#requiredWrites?.putBack(this.#unknown.next(kind))
  }
}

/** The order of the items: by hint, then by the time until which they must be placed. */
function ranksOf<I, O>(items: readonly OperationInterval<I, O>[]): Int32Array {
  const order = items.map((_, number) => number)
  order.sort((a, b) => {
    const left = items[a]!
    const right = items[b]!
    return left.hint === right.hint ? left.ended - right.ended : left.hint - right.hint
  })
  const ranks = new Int32Array(items.length)
  order.forEach((number, rank) => {
    ranks[number] = rank
  })
  return ranks
}

/** Number of used unknown operations of each kind. */
type Used = Uint16Array

/**
 * Remembers configurations, and those that need not be searched because a better one was. A configuration consists of
 * the placed certain operations, the state, and the number of unknown operations used.
 */
class VisitedConfigurations {
  count = 0
  readonly #seen = new Map<string, Used[] | null>()

  /**
   * Returns false if the same configuration was searched with the same unknown operations used, or fewer: using an
   * unknown operation is never required, so that search included everything reachable from here.
   */
  add(placed: string, used: Used): boolean {
    const known = this.#seen.get(placed)
    if (known === undefined) {
      this.#seen.set(placed, used.length === 0 ? null : [used.slice()])
    } else {
      if (known === null || known.some(fewer => isWithin(fewer, used))) return false
      const rest = known.filter(more => !isWithin(used, more))
      rest.push(used.slice())
      this.#seen.set(placed, rest)
    }
    this.count++
    return true
  }
}

function isWithin(fewer: Used, more: Used): boolean {
  for (let kind = 0; kind < fewer.length; kind++) if (fewer[kind]! > more[kind]!) return false
  return true
}

interface Known<S, I, O> {
  /** The state after an item; undefined if the item is impossible there. Other items are not computed yet. */
  readonly after: Map<OperationInterval<I, O>, S | undefined>
  /** Two characters that identify the state. */
  readonly code: string
}

/** Limit of cached steps; others are computed again. */
const stepsMax = 1_000_000

/** Memoizes a sequential model, so that equal states can be compared by identity. */
class StateCache<S, I, O> {
  readonly #model: SequentialModel<S, I, O>
  readonly #states = new Map<string | number, S>()
  readonly #known = new Map<S, Known<S, I, O>>()
  #count = 0

  constructor(model: SequentialModel<S, I, O>) {
    this.#model = model
  }

  init(): S {
    return this.#canonical(this.#model.init())
  }

  /** The state after `item` in `state`, which must come from this cache. Equal states are the same object. */
  after(state: S, item: OperationInterval<I, O>): S | undefined {
    // Steps of primitive values are cheaper to compute than to cache.
    if (typeof state !== 'object') return this.#take(state, item)
    const { after } = this.#known.get(state)!
    let next = after.get(item)
    if (next !== undefined || after.has(item)) return next
    next = this.#take(state, item)
    if (this.#count < stepsMax) {
      this.#count++
      after.set(item, next)
    }
    return next
  }

  codeOf(state: S): string {
    return this.#known.get(state)!.code
  }

  #take(state: S, { input, output }: OperationInterval<I, O>): S | undefined {
    const next = this.#model.step(state, input, output)
    return next === undefined || next === state ? next : this.#canonical(next)
  }

  #canonical(state: S): S {
    if (this.#known.has(state)) return state
    const key = this.#model.keyOf(state)
    const same = this.#states.get(key)
    if (same !== undefined) return same
    const number = this.#states.size
    this.#states.set(key, state)
    this.#known.set(state, { after: new Map(), code: String.fromCharCode(number & 0xffff, number >> 16) })
    return state
  }
}

/**
 * The certain operations that are not placed yet, as a linked list of the numbers from 0 to `size` - 1. Numbers are put
 * back in the reverse order of taking.
 */
class PendingOperations {
  readonly end: number
  readonly #next: Int32Array
  readonly #previous: Int32Array
  /** 16 bits to a word, so that a word is one character of a key. */
  readonly #placed: Uint16Array

  constructor(size: number) {
    this.end = size
    // The last element links the end of the list to its beginning.
    this.#next = Int32Array.from({ length: size + 1 }, (_, at) => (at === size ? 0 : at + 1))
    this.#previous = Int32Array.from({ length: size + 1 }, (_, at) => (at === 0 ? size : at - 1))
    this.#placed = new Uint16Array((size >> 4) + 1)
  }

  /** The first remaining number, or `end`. */
  get first(): number {
    return this.#next[this.end]!
  }

  /** The next remaining number, or `end`. Also valid for the number that was taken last. */
  after(number: number): number {
    return this.#next[number]!
  }

  take(number: number): void {
    const next = this.#next[number]!
    const previous = this.#previous[number]!
    this.#next[previous] = next
    this.#previous[next] = previous
    this.#placed[number >> 4]! |= 1 << (number & 15)
  }

  /** Only in the reverse order of taking. */
  putBack(number: number): void {
    this.#next[this.#previous[number]!] = number
    this.#previous[this.#next[number]!] = number
    this.#placed[number >> 4]! &= ~(1 << (number & 15))
  }

  /** Equal exactly for equal sets of taken numbers. No number at or above `bound` may be taken. */
  key(bound: number): string {
    const low = this.first >> 4
    let key = String.fromCharCode(low & 0xffff, low >> 16)
    for (let word = low; word <= bound >> 4; word++) key += String.fromCharCode(this.#placed[word]!)
    return key
  }
}
