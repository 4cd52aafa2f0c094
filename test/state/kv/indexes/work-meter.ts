// Counts the work of a key-value machine in units, so that a test of its cost needs no clock.
import { IndexRule } from '../../../../lib/state/kv/indexes/index-rule.ts'
import { Memtable } from '../../../../lib/state/kv/table/memtable.ts'
import { MergingCursor } from '../../../../lib/storage/rows/merging-cursor.ts'
import { RowStore } from '../../../../lib/storage/rows/row-store.ts'
import { clock, env } from '../harness.ts'

/** A unit is a row that is looked up or visited, an entry that is derived, or a version that is stored. */
export interface Work {
  units: number
  longestTurn: number
}

/** Runs `action`, which may add units, while each look at the clock ends a turn, as if the machine were very slow. */
export async function measureWork(action: (add: (units?: number) => void) => Promise<unknown>): Promise<Work> {
  const work = { units: 0, longestTurn: 0 }
  let turn = 0
  const add = (units = 1): void => {
    work.units += units
    work.longestTurn = Math.max(work.longestTurn, (turn += units))
  }
  const restores = [
    afterCalls(RowStore.prototype, 'get', () => add()),
    afterCalls(MergingCursor.prototype, 'step', () => add()),
    afterCalls(Memtable.prototype, 'add', () => add()),
    afterCalls(IndexRule.prototype, 'entriesOf', ({ terms }) => add(terms.size)),
    afterCalls(env, 'now', () => (clock.skippedMs += 5)),
    afterCalls(env, 'defer', () => (turn = 0))
  ]
  try {
    await action(add)
  } finally {
    for (const restore of restores) restore()
  }
  return work
}

type Method = (...parameters: never[]) => unknown

/** Passes the result of each call of a method to `observe`. Returns the function that ends this. */
function afterCalls<Owner extends Record<Name, Method>, Name extends keyof Owner>(
  owner: Owner,
  name: Name,
  observe: (result: ReturnType<Owner[Name]>) => void
): () => void {
  const method = owner[name]
  function observed(this: Owner, ...parameters: never[]): unknown {
    const result = method.apply(this, parameters)
    observe(result as ReturnType<Owner[Name]>)
    return result
  }
  Object.assign(owner, { [name]: observed })
  return () => void (owner[name] = method)
}
