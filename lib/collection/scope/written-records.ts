// Finds the values that a packed command may store, and what its conditions say about the values that they replace.
import { toBinaryString } from '../../client/values/encoding.ts'
import { reservedRangeOf } from '../../client/values/reserved-keys.ts'
import { effectOfNumber, storesValue } from '../../protocol/kv/command-effects.ts'
import { relations, targets } from '../../protocol/kv/commands.ts'
import type { MsgpackValue } from '../../protocol/msgpack.ts'

/** The mod revision or the value that a key must have for a write to be applied. */
type Precondition = number | Uint8Array
type Fields = readonly MsgpackValue[]

export interface WrittenRecord {
  /** The whole key, with one character for each byte. */
  readonly key: string
  /** Only a node can compute a counter, or the result of `append`. */
  readonly value: Uint8Array | 'number' | 'unknown'
  /** Null if the write replaces any value. */
  readonly replaces: Precondition | null
}

/** Includes both branches of a transaction. The keys of locks and queues are never records. */
export function writtenRecordsOf(
  command: MsgpackValue,
  known: ReadonlyMap<string, Precondition> = new Map()
): WrittenRecord[] {
  const [op, ...fields] = command as Fields
  const effect = effectOfNumber(op)
  if (effect === 'nested') {
    const [comparisons = [], onTrue = [], onFalse = []] = fields as readonly (readonly Fields[])[]
    const compared = comparisons.length === 0 ? known : new Map([...known, ...comparisons.flatMap(preconditionOf)])
    return [
      ...onTrue.flatMap(each => writtenRecordsOf(each, compared)),
      ...onFalse.flatMap(each => writtenRecordsOf(each, known))
    ]
  }
  if (!storesValue(effect)) return []
  const [keyBytes, value, ifRevision] = fields as [Uint8Array, Uint8Array, (number | null)?]
  const key = toBinaryString(keyBytes)
  if (reservedRangeOf(key) !== null) return []
  if (effect === 'store') return [{ key, value, replaces: ifRevision ?? known.get(key) ?? null }]
  return [{ key, value: effect === 'compute-number' ? 'number' : 'unknown', replaces: null }]
}

function preconditionOf([target, relation, key, to, operand]: Fields): [string, Precondition][] {
  const identifiesValue = ['modRevision', 'value'].includes(targets[Number(target) - 1]!)
  if (!identifiesValue || relations[Number(relation) - 1] !== 'eq' || to !== 0) return []
  return [[toBinaryString(key as Uint8Array), operand as Precondition]]
}
