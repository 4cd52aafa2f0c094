// Builds the commands that change an integer: increment, minimum and maximum.
import { checkNumber, type Duration } from '../../base/arguments.ts'
import type { NumberCommand, TxnCommand } from '../../protocol/kv/commands.ts'
import type { MsgpackValue } from '../../protocol/msgpack.ts'
import { ttlOf } from '../request-options.ts'
import { numberOf } from '../results.ts'
import { encodeText, type Key, type Namespace } from '../values/encoding.ts'
import { responsesOf } from './encode-txn.ts'

/** The key of a counter. In a namespace whose values cannot be numbers, no key has this type. */
export type CounterKeyFor<V> = unknown extends V
  ? Key
  : [Extract<V, number | bigint | string | Uint8Array>] extends [never]
    ? never
    : Key

/** @throws StrettoError BAD_REQUEST, TOO_LARGE */
export function numberCommand(op: NumberCommand['op'], namespace: Namespace, key: Key, by: number): NumberCommand {
  checkNumber(op, by)
  return { op, key: namespace.toWrittenKey(key), by }
}

/** Increments a key that exists, and otherwise creates it with a lease of its own. @throws StrettoError BAD_REQUEST */
export function expiringIncrement(
  increment: NumberCommand,
  ttl: Duration
): TxnCommand & { readonly isExpiringIncrement: true } {
  const { key, by } = increment
  return {
    op: 'txn',
    isExpiringIncrement: true,
    compares: [{ target: 'version', relation: 'gt', from: key, to: undefined, operand: 0 }],
    onTrue: [increment],
    onFalse: [{ op: 'put', key, value: encodeText(String(by)), ifRevision: null, previous: false, ttlMs: ttlOf(ttl) }]
  }
}

/** The new value in the response to a number command, or to a transaction that consists of one. */
export function incrementedValue(answer: MsgpackValue, by: number): number {
  // The put that creates an expiring counter responds with null.
  return numberOf(Array.isArray(answer) ? (responsesOf(answer)[0] ?? by) : answer)
}
