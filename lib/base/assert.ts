// Assertions. They are active in production: a violated invariant stops the node.
//
// An assertion states the invariant in a constant string and passes the values that it concerns. The message
// is built only on failure, and is often all that a bug report contains. Pass numbers and ids, never the
// keys or values of users.

/** A violated invariant: always a bug in this code. Only the code that stops the node catches it. */
export class AssertionError extends Error {
  override readonly name = 'AssertionError'
}

/** The properties of `values` are appended to the message, as in `the term never falls (from: 7, to: 6)`. */
export function assertionError(invariant: string, values?: object): AssertionError {
  return new AssertionError(values === undefined ? invariant : `${invariant} (${formatProperties(values, depthMax)})`)
}

/** Returns the message of an `assertionError` without its values. */
export function withoutAssertedValues(message: string): string {
  return message.replace(/ \(\w+: .*\)$/, '')
}

/**
 * Throws `AssertionError` unless `condition` holds. In code that runs for every command, pass an object that already
 * exists as `values`, or throw an `assertionError`, so that a passing check allocates nothing.
 */
export function assert(condition: boolean, invariant: string, values?: object): asserts condition {
  if (!condition) throw assertionError(invariant, values)
}

/** Marks code that is unreachable according to the types. */
export function unreachable(value: never): never {
  throw new AssertionError(`unreachable: ${String(value)}`)
}

/** These limits keep the message to one line of a log, even for cyclic or large values. */
const depthMax = 3
const itemsMax = 9

function formatProperties(values: object, depth: number): string {
  return Object.entries(values)
    .map(([name, value]) => `${name}: ${formatValue(value, depth)}`)
    .join(', ')
}

function formatValue(value: unknown, depth: number): string {
  if (typeof value !== 'object' || value === null) return String(value)
  if (ArrayBuffer.isView(value)) return `${value.byteLength} bytes`
  if (depth === 0) return '...'
  if (!Array.isArray(value)) return `{ ${formatProperties(value, depth - 1)} }`
  const items = value.slice(-itemsMax).map(item => formatValue(item, depth - 1))
  return `[${value.length > itemsMax ? '..., ' : ''}${items.join(', ')}]`
}
