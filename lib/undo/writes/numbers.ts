// Reads integers from values, and finds what the operator has said about a key with `--subtract` or `--leave`.
import { keyText } from '../../protocol/kv/key-text.ts'
import type { PastChange } from './past-transaction.ts'

/** A signed integer of 64 bits has no more characters than this. */
const integerLengthMax = 20

export interface NamedKey {
  /** The key or prefix, with one character for each byte. */
  readonly key: string
  readonly isPrefix: boolean
  readonly treatment: 'subtract' | 'leave'
}

export function namesKey(named: NamedKey, key: string): boolean {
  return named.isPrefix ? key.startsWith(named.key) : key === named.key
}

/** If several names match, the key itself counts before a prefix, and a longer prefix before a shorter one. */
export function treatmentOf(names: readonly NamedKey[], key: string): NamedKey['treatment'] | undefined {
  const matches = names.filter(named => namesKey(named, key))
  const exact = matches.find(({ isPrefix }) => !isPrefix)
  return (exact ?? matches.toSorted((a, b) => b.key.length - a.key.length)[0])?.treatment
}

/**
 * What a change has added to an integer, where an absent key counts as 0. It is null if a value is no integer. The
 * history does not say which call has made a change, so a put counts like an increment.
 */
export function differenceOf({ value, previous }: PastChange): bigint | null {
  const before = previous === null ? 0n : storedInteger(previous.value)
  const after = value === null ? 0n : storedInteger(value)
  return before === null || after === null ? null : after - before
}

/**
 * Whether the change has raised an integer, or has lowered it to below zero, as a counter of negative ids does. Any
 * other decrease is not protected, because that would also keep the wrong reset of a counter.
 */
export function advancesInteger(change: PastChange): boolean {
  const difference = differenceOf(change) ?? 0n
  return change.value !== null && (difference > 0n || (difference < 0n && storedInteger(change.value)! < 0n))
}

function storedInteger(value: Uint8Array): bigint | null {
  const text = value.length > integerLengthMax ? '' : keyText(value)
  return /^-?\d+$/.test(text) ? BigInt(text) : null
}

/** Returns null unless the store can add to this value: it must be a safe integer without leading zeros. */
export function totalIn(value: Uint8Array | null): bigint | null {
  const integer = value && storedInteger(value)
  return integer !== null && isSafeTotal(integer) && String(integer) === keyText(value!) ? integer : null
}

export function isSafeTotal(integer: bigint): boolean {
  return Number.isSafeInteger(Number(integer))
}
