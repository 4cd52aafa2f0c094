// Keeps tap's loose assertions from passing whatever the value is.
//
// `match`, `has`, `throws`, `rejects` and their variants compare only what the pattern lists, so `{ faults: [] }`
// matches any faults. All of them compare with tcompare's class `Has`, once for each part of the pattern. A rule in
// that class therefore also holds for patterns that a test computes.
import { Has } from 'tcompare'

/** Refuses a pattern that matches everything, and lets an empty part of a pattern match only an empty value. */
export function guardEmptyPatterns(): void {
  const compareLoosely = Reflect.get(Has.prototype, 'simpleMatch')
  Has.prototype.simpleMatch = function (this: Has): void {
    const pattern: unknown = this.expect
    if (matchesEveryString(pattern) || (this.parent === null && isEmpty(pattern)))
      throw new TypeError('this pattern matches everything: say what you expect, or use t.strictSame')
    compareLoosely.call(this)
    if (!isEmpty(pattern) || isEmpty(this.object)) return
    this.simple = false
    this.unmatch()
  }
}

function isEmpty(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return false
  if (Array.isArray(value) || value instanceof Uint8Array) return value.length === 0
  if (value instanceof Map || value instanceof Set) return value.size === 0
  const prototype: unknown = Object.getPrototypeOf(value)
  return (prototype === Object.prototype || prototype === null) && Reflect.ownKeys(value).length === 0
}

/** An expression that needs no character is found in any string, unless it has both anchors or excludes something. */
function matchesEveryString(pattern: unknown): boolean {
  if (!(pattern instanceof RegExp) || /\(\?<?!|\^.*\$/.test(pattern.source)) return false
  return ''.search(pattern) === 0
}
