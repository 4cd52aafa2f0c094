// Keeps the entries of an index in memory from changing.
//
// Many structures return their entries as hits, so what one query added to a hit would reach the next caller. Plain
// objects and arrays are therefore frozen. Instances of classes are not, which serves libraries that write to entries.
import { isError } from '../../../base/errors/errors.ts'
import { hasPlainPrototype } from '../../../protocol/machine/values.ts'

const advice = 'plain entries of `inMemory` are frozen, so change a copy, or let `entry` return an instance of a class'

export function freezeEntry(entry: unknown): void {
  if (isChangeable(entry)) Object.values(Object.freeze(entry)).forEach(freezeEntry)
}

/** Code outside strict mode gets no error for a write to a frozen object, so only a comparison can find such a library. */
export function refuseChanges(entry: unknown, use: () => void): void {
  const before = contentsOf(entry)
  use()
  const after = contentsOf(entry)
  if (before.length !== after.length || before.some((each, at) => !Object.is(each, after[at])))
    throw new TypeError(`\`add\` changes its entry: ${advice}`)
}

/** The engine's error for a write to a frozen object names neither the cause nor a remedy. */
export function withFrozenEntryAdvice(error: unknown): unknown {
  if (isError(error) && error.name === 'TypeError' && /not extensible|read.?only|delete property/.test(error.message))
    Reflect.set(error, 'message', `${error.message}: ${advice}`)
  return error
}

function isChangeable(value: unknown): value is object {
  return typeof value === 'object' && !Object.isFrozen(value) && (Array.isArray(value) || hasPlainPrototype(value!))
}

function contentsOf(value: unknown, seen = new Set()): unknown[] {
  if (!isChangeable(value) || seen.has(value)) return [value]
  seen.add(value)
  return Reflect.ownKeys(value).flatMap(key => [key, ...contentsOf(Reflect.get(value, key), seen)])
}
