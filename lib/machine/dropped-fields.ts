// Warns of the fields of an input that the schema of `checked` drops, as an older release does with a new field.
//
// The rule: a field is dropped if the output has lost it more often than it has lost the objects that can hold it. The
// items of an array, a set or a map are counted together, so a schema may sort, filter or convert them. Callers choose
// the names of fields, so the warnings are limited in number and length.
import { quotedLengthMax, shorten } from '../base/errors/message-text.ts'
import { reportedMistakes, warnOfMistake } from '../client/mistakes/warning.ts'
import { hasPlainPrototype } from './values.ts'

/** The key under which a context has the name of its function. An application may bundle a copy of this module. */
export const functionName = /* @__PURE__ */ Symbol.for('stretto.functionName')

const warningsPerFunctionMax = 16
const remedy = 'deploy a schema with a new field before its callers, and use a strict schema to refuse such calls'

/** Counts the values at one path of an input, and how many of them are objects. */
export class FieldCounts {
  #values = 0
  #objects = 0
  /** The counts of the fields by their names, and those of all items under null. */
  #parts: Map<string | null, FieldCounts> | undefined

  /** Counts the input. Call it before the schema, which may change its input. */
  add(value: unknown, seen = new Set<unknown>()): this {
    this.#values++
    if (typeof value !== 'object' || seen.has(value)) return this
    seen.add(value)
    this.#objects += visitParts(value, (name, part) => {
      if (part === undefined) return
      this.#parts ??= new Map()
      this.#parts.set(name, (this.#parts.get(name) ?? new FieldCounts()).add(part, seen))
    })
    return this
  }

  warnOfDropped(output: unknown, owner: string): void {
    this.#subtract(output)
    this.#warn(owner, [])
  }

  #subtract(value: unknown): void {
    this.#values--
    this.#objects -= visitParts(value, (name, part) => {
      const counts = this.#parts?.get(name)
      if (counts !== undefined) counts.#subtract(part)
    })
  }

  #warn(owner: string, path: readonly (string | null)[]): void {
    for (const [name, part] of this.#parts ?? []) {
      const isDropped = name !== null && part.#values > Math.max(0, this.#objects)
      if (isDropped && (reportedMistakes.get(owner)?.size ?? 0) < warningsPerFunctionMax)
        warnOfMistake(owner, `has a schema that drops the field '${pathText([...path, name])}': ${remedy}`)
      if (part.#parts !== undefined) part.#warn(owner, [...path, name])
    }
  }
}

/** Visits the fields or the items of a value. Returns 1 for a plain object, and otherwise 0. */
function visitParts(value: unknown, visit: (name: string | null, part: unknown) => void): number {
  if (typeof value !== 'object' || value === null) return 0
  if (hasPlainPrototype(value)) {
    for (const name of Object.keys(value)) visit(name, Reflect.get(value, name))
    return 1
  }
  if (/^\[object (?:Array|Set|Map)\]$/.test(Object.prototype.toString.call(value)))
    for (const item of (value as Set<unknown>).values()) visit(null, item)
  return 0
}

/** Returns a text such as `lines[].note`. The keys of a record are data, so what looks like an id becomes a star. */
function pathText(path: readonly (string | null)[]): string {
  const parts = path.map((name, at) => {
    if (name === null) return '[]'
    const pattern = at === path.length - 1 ? /^[\p{L}\w$-]{1,64}$/u : /^[\p{L}_$]{1,64}$/u
    return (at === 0 ? '' : '.') + (pattern.test(name) ? name : '*')
  })
  return shorten(parts.slice(0, -1).join(''), quotedLengthMax) + parts.at(-1)
}
