// Keeps the fields of a stored value that a schema does not know, when the value is read, changed and written back.
//
// A newer version of an application adds fields, and the schema of an older one removes them when it reads. So a write
// is a three-way merge of JSON: what is `stored`, what the schema has made of it (`known`), and the `changed` value.
// Only fields that `known` lacks are taken from `stored`: the application may have deleted any other on purpose.
import { refuseInput } from '../base/errors.ts'
import { quotedLengthMax, shorten } from '../base/message-text.ts'

type Fields = Readonly<Record<string, unknown>>

function hasFields(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null
}

/** True if `known` lacks a field of `stored`, at any depth. */
export function hasUnknownFields(stored: unknown, known: unknown): boolean {
  if (!hasFields(stored) || !hasFields(known)) return false
  return Object.keys(stored).some(name => !Object.hasOwn(known, name) || hasUnknownFields(stored[name], known[name]))
}

/**
 * Returns `changed` with the unknown fields whose names `keeps` accepts. An object that has been removed takes its
 * unknown fields with it. @throws StrettoError BAD_REQUEST if it is unclear to which element of an array they belong
 */
export function withUnknownFields(
  stored: unknown,
  known: unknown,
  changed: unknown,
  keeps: (name: string) => boolean
): unknown {
  if (!hasUnknownFields(stored, known) || !hasFields(changed)) return changed
  const merge = (from: string | number | undefined, value: unknown): unknown =>
    from === undefined ? value : withUnknownFields((stored as Fields)[from], (known as Fields)[from], value, keeps)
  if (Array.isArray(stored) !== Array.isArray(changed)) return changed
  if (!Array.isArray(changed)) {
    const isUnknown = (name: string): boolean => !Object.hasOwn(known as Fields, name) && !Object.hasOwn(changed, name)
    return Object.fromEntries([
      ...Object.entries(changed).map(([name, value]) => [name, merge(name, value)]),
      ...Object.entries(stored as Fields).filter(([name]) => isUnknown(name) && keeps(name))
    ])
  }
  // If the schema has dropped elements, the indexes of `known` are not those of `stored`.
  if (!Array.isArray(known) || known.length !== (stored as unknown[]).length) return changed
  const origins = originsOf(known, changed, at => {
    if (!hasUnknownFields((stored as Fields)[at], known[at])) return
    const element = shorten(firstOf(known[at]), quotedLengthMax)
    refuseInput(`the array element ${element} has unknown fields and is not recognized: give it an \`id\``)
  })
  return changed.map((value, at) => merge(origins[at], value))
}

/**
 * For each element of `changed`, the index of the same one in `known`: an equal one, or one with its `id`, or else the
 * only one with its first field. `unclear` gets each element of `known` for which that would be a guess.
 */
function originsOf(known: unknown[], changed: unknown[], unclear: (at: number) => void): (number | undefined)[] {
  const origins: (number | undefined)[] = []
  const free = new Set(known.keys())
  const added = new Set(changed.keys())
  const match = (from: number, at: number): void => {
    origins[at] = from
    free.delete(from)
    added.delete(at)
  }
  for (const describe of [JSON.stringify, idOf]) {
    const same = indexBy(describe, known, [...free].toReversed())
    for (const at of added) {
      const from = same.get(describe(changed[at]))?.pop()
      if (from !== undefined) match(from, at)
    }
  }
  const twins = indexBy(JSON.stringify, changed, changed.keys())
  const rivals = indexBy(firstOf, known, free)
  const heirs = indexBy(firstOf, changed, added)
  const rests = indexBy(restOf, known, free)
  for (const from of free) {
    if (idOf(known[from]) !== undefined) continue
    const first = firstOf(known[from])
    const [at, ...others] = rivals.get(first)!.length > 1 ? [] : (heirs.get(first) ?? [])
    // It may instead be another element whose first field has changed, as a count or an index does. So two of three
    // signs must agree: the same position, a first field that is a string, and other fields that no old element has.
    const isString = first[0] === '"'
    const isSame =
      at !== undefined && (rests.has(restOf(changed[at])) ? at === from && isString : at === from || isString)
    if (twins.has(JSON.stringify(known[from]))) unclear(from)
    else if (isSame && others.length === 0) match(from, at)
    else if (heirs.has(first)) unclear(from)
  }
  // A new element with the position or the other fields of an old one may be that one with another first field.
  const alike = indexBy(restOf, changed, added)
  for (const from of free)
    if ((added.has(from) || alike.has(restOf(known[from]))) && idOf(known[from]) === undefined) unclear(from)
  return origins
}

/** Leaves out the elements without a description. */
function indexBy(describe: (value: unknown) => string | undefined, values: unknown[], indexes: Iterable<number>) {
  const found = new Map<unknown, number[]>()
  for (const at of indexes) {
    const text = describe(values[at])
    if (text === undefined) continue
    found.set(text, found.get(text) ?? [])
    found.get(text)!.push(at)
  }
  return found
}

const idOf = (value: unknown): string | undefined => JSON.stringify((value as Fields | null)?.['id'] ?? undefined)
/** The first field is where schemas have a name, a number or a code. */
const firstOf = (value: unknown): string => JSON.stringify(Object.values(value ?? {})[0] ?? null)
const restOf = (value: unknown): string => JSON.stringify(Object.values(value ?? {}).slice(1))
