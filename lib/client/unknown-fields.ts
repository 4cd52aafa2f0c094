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
  const origins = originsOf(known, changed)
  const found = new Set(origins)
  return changed.map((value, at) => {
    // Without an id, a new element in the place of an old one may also be the old one with another first field.
    const isUnclear = origins[at] === undefined && !found.has(at) && known[at]?.id === undefined
    if (isUnclear && hasUnknownFields((stored as Fields)[at], known[at])) {
      const element = shorten(identityOf(known[at]) ?? '', quotedLengthMax)
      refuseInput(`the array element ${element} has unknown fields: keep its first field, or remove it first`)
    }
    return merge(origins[at], value)
  })
}

/** For each element of `changed`, the index of the same one in `known`: an equal one, or else one with its identity. */
function originsOf(known: readonly unknown[], changed: readonly unknown[]): (number | undefined)[] {
  const origins: (number | undefined)[] = []
  for (const describe of [JSON.stringify, identityOf]) {
    const found = new Set(origins)
    const free = new Map<unknown, number[]>()
    for (let at = known.length - 1; at >= 0; at--) {
      const text = describe(known[at])
      if (!found.has(at))
        free
          .set(text, free.get(text) ?? [])
          .get(text)!
          .push(at)
    }
    for (const [at, value] of changed.entries()) origins[at] ??= free.get(describe(value))?.pop()
  }
  return origins
}

/** The `id` of an object, or else its first field, which is where schemas have a name, a number or a code. */
function identityOf(value: unknown): string | undefined {
  return JSON.stringify(hasFields(value) ? (value['id'] ?? Object.values(value)[0]) : value)
}
