// Finds the operations that can have written an observed value, by the name of the value and the order of
// calls and responses.
import { partitionPoint } from '../../base/structures/binary-search.ts'
import type { OperationInterval } from './interval.ts'
import type { Dependencies, ModelKey } from './sequential-model.ts'

/** A value that an operation has observed. */
interface ObservedValue<I, O> {
  readonly name: string
  /** Operations that may have written it; null if there are too many. */
  readonly writers: readonly OperationInterval<I, O>[] | null
  /** The operation that must have written it, if there is only one. */
  readonly onlyWriter: OperationInterval<I, O> | null
  /** Whether an operation may have written it, or it existed initially. */
  readonly possible: boolean
}

/** Limits of the search for writers, above which the result is unknown. */
const writersMax = 16
const comparisonsMax = 256

/** An index from each value to the operations that may have written it. */
export class PossibleWriters<I, O> {
  readonly #writtenBy: (input: I) => readonly string[]
  readonly #observedBy: (input: I, output: O | undefined) => readonly string[]
  readonly #initially: ReadonlySet<string>
  /** Operations by the name of the value that they write, in the order of calls. */
  readonly #writers: ReadonlyMap<string, readonly OperationInterval<I, O>[]>
  readonly #readers: ReadonlyMap<string, readonly OperationInterval<I, O>[]>
  readonly #registerOf: (name: string) => string
  readonly #replacements: ReadonlyMap<string, Replacements<I, O>>
  readonly #observedValues = new Map<OperationInterval<I, O>, readonly ObservedValue<I, O>[]>()

  constructor(
    items: readonly OperationInterval<I, O>[],
    dependencies: Dependencies<never, I, O>,
    keys: readonly ModelKey[]
  ) {
    this.#writtenBy = input => dependencies.writtenBy(input)
    this.#observedBy = (input, output) => dependencies.observedBy(input, output)
    this.#initially = new Set(dependencies.initialValues(keys))
    const inOrder = items.toSorted((a, b) => a.invoked - b.invoked)
    this.#writers = byName(inOrder, ({ input }) => dependencies.writtenBy(input))
    this.#readers = byName(inOrder, ({ input, output }) => dependencies.observedBy(input, output))
    this.#registerOf = name => dependencies.registerOf?.(name) ?? ''
    const certain = inOrder.filter(item => item.certain)
    const changes = byName(certain, ({ input }) => [...new Set(dependencies.writtenBy(input).map(this.#registerOf))])
    this.#replacements = new Map(Array.from(changes, ([register, items]) => [register, new Replacements(items)]))
  }

  /** Whether other operations may have observed what `writer` writes. */
  isObserved(writer: OperationInterval<I, O>): boolean {
    return this.#writtenBy(writer.input).some(name => {
      const readers = this.#readers.get(name) ?? []
      const until = this.#goneAfter(name, writer)
      let comparisons = 0
      for (let at = readers.length - 1; at >= 0; at--) {
        if (mayHaveRead(writer, readers[at]!, until) || ++comparisons > comparisonsMax) return true
      }
      return false
    })
  }

  /** Whether all values that `reader` has observed may have existed. */
  isPossible(reader: OperationInterval<I, O>): boolean {
    return this.observedValuesOf(reader).every(({ possible }) => possible)
  }

  observedValuesOf(reader: OperationInterval<I, O>): readonly ObservedValue<I, O>[] {
    let found = this.#observedValues.get(reader)
    if (found === undefined) {
      found = this.#observedBy(reader.input, reader.output).map(name => this.#find(name, reader))
      this.#observedValues.set(reader, found)
    }
    return found
  }

  #find(name: string, reader: OperationInterval<I, O>): ObservedValue<I, O> {
    const all = this.#writers.get(name) ?? []
    const writers: OperationInterval<I, O>[] = []
    let comparisons = 0
    for (let at = all.length - 1; at >= 0; at--) {
      const writer = all[at]!
      if (mayHaveRead(writer, reader, this.#goneAfter(name, writer))) writers.push(writer)
      if (writers.length > writersMax || ++comparisons > comparisonsMax)
        return { name, writers: null, onlyWriter: null, possible: true }
    }
    const start = this.#replacements.get(this.#registerOf(name))?.start ?? Number.POSITIVE_INFINITY
    const isFirst = this.#initially.has(name) && reader.invoked < start
    const only = !isFirst && writers.length === 1 ? writers[0]! : null
    return { name, writers, onlyWriter: only, possible: isFirst || writers.length > 0 }
  }

  /** The time by which another operation must have replaced the value of this name that `writer` wrote. */
  #goneAfter(name: string, writer: OperationInterval<I, O>): number {
    return this.#replacements.get(this.#registerOf(name))?.after(writer) ?? Number.POSITIVE_INFINITY
  }
}

/** Whether `writer` can precede `reader` without a certain replacement of its value between them. */
function mayHaveRead<I, O>(
  writer: OperationInterval<I, O>,
  reader: OperationInterval<I, O>,
  goneAfter: number
): boolean {
  return writer !== reader && writer.invoked < reader.ended && reader.invoked < goneAfter
}

/** The certain changes of one register, which limit how long an earlier value can have existed. */
class Replacements<I, O> {
  /** The certain changes, in the order of their calls. */
  readonly #invoked: Float64Array
  /** The first end of these and all later ones. */
  readonly #firstEnd: Float64Array

  constructor(changing: readonly OperationInterval<I, O>[]) {
    this.#invoked = Float64Array.from(changing, ({ invoked }) => invoked)
    this.#firstEnd = new Float64Array(changing.length + 1).fill(Number.POSITIVE_INFINITY)
    for (let at = changing.length - 1; at >= 0; at--) {
      this.#firstEnd[at] = Math.min(changing[at]!.ended, this.#firstEnd[at + 1]!)
    }
  }

  /** The first end of any. */
  get start(): number {
    return this.#firstEnd[0]!
  }

  /** The first end of those called after `writer` had ended. */
  after(writer: OperationInterval<I, O>): number {
    const first = partitionPoint(this.#invoked.length, at => this.#invoked[at]! <= writer.ended)
    return this.#firstEnd[first]!
  }
}

function byName<I, O>(
  items: readonly OperationInterval<I, O>[],
  namesOf: (item: OperationInterval<I, O>) => readonly string[]
): Map<string, OperationInterval<I, O>[]> {
  const lists = new Map<string, OperationInterval<I, O>[]>()
  for (const item of items) {
    for (const name of namesOf(item)) {
      const list = lists.get(name)
      if (list === undefined) lists.set(name, [item])
      else list.push(item)
    }
  }
  return lists
}
