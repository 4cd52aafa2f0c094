// Decides which object of a changed value is the same as an object of the value that the application has read.
//
// The field of an object is the same if it has the same name. An element of an array is the same if it is equal, or
// has the same `id`. Nothing else is evidence: neither its position, nor how similar two elements are.
import { countParts, type Fields, groupBy, hasFields, haveSameShape, type Path, valueAt } from './json-values.ts'

/** Why an object has no successor: the application has removed it, or may have changed, replaced or moved it. */
type NoSuccessor = 'removed' | 'unclear'

/** For each element of `before`, the index of the same element in `after`. */
export function matchElements(before: readonly unknown[], after: readonly unknown[]): (number | NoSuccessor)[] {
  const successors: (number | NoSuccessor)[] = []
  const unmatched = new Set(before.keys())
  const added = new Set(after.keys())
  const twins: number[] = []
  for (const describe of [contentOf, idOf]) {
    const candidates = groupBy(added, at => describe(after[at]))
    for (const [description, origins] of groupBy(unmatched, at => describe(before[at]))) {
      const found = candidates.get(description)
      if (description === undefined || found === undefined) continue
      // Elements that share an id and have changed cannot be told apart. Equal elements can, but only by their order.
      const isClear = found.length === origins.length && (origins.length === 1 || describe !== idOf)
      for (const [rank, origin] of origins.entries()) {
        successors[origin] = isClear ? found[rank]! : 'unclear'
        unmatched.delete(origin)
        added.delete(found[rank]!)
        if (origins.length > 1) twins.push(origin)
      }
    }
  }
  const order = successors.filter(successor => typeof successor === 'number')
  if (order.some((at, rank) => at < (order[rank - 1] ?? 0))) for (const twin of twins) successors[twin] = 'unclear'
  // An element that is missing may have become one of the added ones, unless their ids say that it has not.
  const allAddedHaveIds = [...added].every(at => idOf(after[at]) !== undefined)
  for (const origin of unmatched) {
    const isRemoved = added.size === 0 || (allAddedHaveIds && idOf(before[origin]) !== undefined)
    successors[origin] = isRemoved ? 'removed' : 'unclear'
  }
  return successors
}

/** Returns a function that takes the path of an object in `before`, and finds the path of that object in `after`. */
export function successorsIn(before: unknown, after: unknown): (path: Path) => Path | NoSuccessor {
  const matches = memoized((array: unknown[], changed: unknown[]) => matchElements(array, changed))
  const identities = memoized((value: unknown) => countParts(value, identityOf))
  /** An object that has left its place has moved if the value as a whole has not lost an object of its identity. */
  const hasMoved = memoized((object: unknown) => {
    const identity = identityOf(object)
    return identity !== undefined && (identities(after).get(identity) ?? 0) >= identities(before).get(identity)!
  })
  return path => {
    const found: (string | number)[] = []
    let [old, changed] = [before, after]
    if (!haveSameShape(old, changed)) return 'removed'
    for (const step of path) {
      const next = Array.isArray(old) ? matches(old, changed as unknown[])[step as number]! : step
      if (Array.isArray(old) && next === 'unclear') return next
      changed = Array.isArray(old) && next === 'removed' ? undefined : valueAt(changed, [next])
      old = (old as Fields)[step]
      found.push(next)
      if (!haveSameShape(old, changed)) {
        const gone = path
          .slice(found.length)
          .reduce<unknown[]>((parts, name) => [...parts, valueAt(parts.at(-1), [name])], [old])
        // Objects without an id inside a removed one are often equal to others by chance, so they prove no move.
        const objects = gone.filter(part => !Array.isArray(part))
        const isMove = objects.some((object, depth) => (depth === 0 || idOf(object) !== undefined) && hasMoved(object))
        return isMove ? 'unclear' : 'removed'
      }
      // A field may have got another object, or the object another id.
      if (idOf(old) !== undefined && idOf(changed) !== undefined && idOf(old) !== idOf(changed)) return 'unclear'
    }
    return found
  }
}

/** Equal values have the same text. A schema that renames a field does not always return the fields in one order. */
function contentOf(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(contentOf).join()}]`
  if (!hasFields(value)) return JSON.stringify(value)
  const names = Object.keys(value).toSorted()
  return `{${names.map(name => `${JSON.stringify(name)}:${contentOf(value[name])}`).join()}}`
}

/** Undefined for a value without an `id`, or whose `id` is null. */
function idOf(value: unknown): string | undefined {
  return JSON.stringify(valueAt(value, ['id']) ?? undefined)
}

/** Undefined for anything but an object. */
function identityOf(value: unknown): string | undefined {
  if (!hasFields(value) || Array.isArray(value)) return undefined
  return idOf(value) === undefined ? contentOf(value) : `id ${idOf(value)}`
}

/** Computes the result once for each first argument, so that the time stays linear in the size of the value. */
function memoized<Args extends unknown[], Result>(compute: (...args: Args) => Result): (...args: Args) => Result {
  const results = new Map<unknown, Result>()
  return (...args) => {
    if (!results.has(args[0])) results.set(args[0], compute(...args))
    return results.get(args[0])!
  }
}
