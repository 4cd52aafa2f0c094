// The answers of shared functions, which the live queries of one node reuse.
//
// The rule: a viewer gets the answer of the revision on which its own check has passed. So nobody gets what was written
// after losing access.
//
// An answer is kept only while it has viewers, and a change of a row that it has read invalidates all of them. A kept
// answer is therefore always that of the current revision. It reaches a viewer only through a new run of the check.
import type { WatcherIndex } from '../../../base/structures/watcher-index.ts'
import { keyText } from '../../../protocol/kv/key-text.ts'
import type { MachineFunction } from '../../definition.ts'
import type { StoredRange } from '../rows/keys.ts'

/** Returns the current answer of a shared function for a packed input, and calls `compute` only if none is kept. */
export type ShareAnswer = (run: MachineFunction, input: Uint8Array, compute: () => Uint8Array) => Uint8Array

/** A change in this range invalidates the queries. */
export interface ReadDependency<Query> extends StoredRange {
  readonly queries: Iterable<Query>
}

interface KeptAnswer<Query> {
  readonly run: MachineFunction
  readonly input: string
  readonly bytes: Uint8Array
  readonly queries: Set<Query>
  readonly reads: readonly ReadDependency<Query>[]
}

type Computation = () => { readonly bytes: Uint8Array; readonly ranges: readonly StoredRange[] }

/** Keeps each answer, and what it has read, once for all its queries. */
export class SharedAnswers<Query> {
  readonly #dependencies: WatcherIndex<ReadDependency<Query>>
  readonly #byCall = new WeakMap<MachineFunction, Map<string, KeptAnswer<Query>>>()
  readonly #byQuery = new Map<Query, KeptAnswer<Query>>()

  constructor(dependencies: WatcherIndex<ReadDependency<Query>>) {
    this.#dependencies = dependencies
  }

  /** Returns the answer, on which the query depends from now on. */
  acquire(query: Query, run: MachineFunction, packedInput: Uint8Array, compute: Computation): Uint8Array {
    const input = keyText(packedInput)
    const answer = this.#answersOf(run).get(input) ?? this.#add(run, input, compute)
    answer.queries.add(query)
    this.#byQuery.set(query, answer)
    return answer.bytes
  }

  /** Frees the answer of a query that is invalidated, has failed or has ended. */
  release(query: Query): void {
    const answer = this.#byQuery.get(query)
    if (answer === undefined) return
    this.#byQuery.delete(query)
    answer.queries.delete(query)
    if (answer.queries.size > 0) return
    this.#answersOf(answer.run).delete(answer.input)
    for (const read of answer.reads) this.#dependencies.delete(read)
  }

  #add(run: MachineFunction, input: string, compute: Computation): KeptAnswer<Query> {
    const { bytes, ranges } = compute()
    const queries = new Set<Query>()
    const answer = { run, input, bytes, queries, reads: ranges.map(({ from, to }) => ({ from, to, queries })) }
    for (const read of answer.reads) this.#dependencies.add(read)
    this.#answersOf(run).set(input, answer)
    return answer
  }

  #answersOf(run: MachineFunction): Map<string, KeptAnswer<Query>> {
    if (!this.#byCall.has(run)) this.#byCall.set(run, new Map())
    return this.#byCall.get(run)!
  }
}
