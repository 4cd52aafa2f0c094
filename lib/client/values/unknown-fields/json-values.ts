// Looks into parsed JSON values.

/** An object or an array. */
export type Fields = Record<string, unknown>

/** The names and indexes that lead from a value to one of its parts. */
export type Path = readonly (string | number)[]

export function hasFields(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null
}

/** True if both values are objects, or both are arrays. */
export function haveSameShape(one: unknown, other: unknown): boolean {
  return hasFields(one) && hasFields(other) && Array.isArray(one) === Array.isArray(other)
}

/** Undefined if the value has no such part. Inherited properties such as `constructor` are not parts. */
export function valueAt(value: unknown, path: Path): unknown {
  return path.reduce((part, step) => (hasFields(part) && Object.hasOwn(part, step) ? part[step] : undefined), value)
}

/** Returns `one` without the parts in which `other` differs from it. */
export function commonPart(one: unknown, other: unknown): unknown {
  if (!haveSameShape(one, other)) return one === other ? one : undefined
  const common = (part: unknown, step: string | number): unknown => commonPart(part, valueAt(other, [step]))
  if (Array.isArray(one)) return one.map(common)
  const fields = Object.entries(one as Fields).map(([name, part]) => [name, common(part, name)] as const)
  return Object.fromEntries(fields.filter(([, part]) => part !== undefined))
}

/** Counts all parts of a value, at any depth, by their descriptions. */
export function countParts(
  value: unknown,
  describe: (part: unknown, name: string) => string | undefined,
  counts = new Map<string | undefined, number>()
): ReadonlyMap<string | undefined, number> {
  for (const [name, part] of hasFields(value) ? Object.entries(value) : []) {
    const description = describe(part, name)
    counts.set(description, (counts.get(description) ?? 0) + 1)
    countParts(part, describe, counts)
  }
  return counts
}

/** Like `Map.groupBy`, which Node 20 does not have. */
export function groupBy<Item, Key>(items: Iterable<Item>, keyOf: (item: Item) => Key): Map<Key, Item[]> {
  const groups = new Map<Key, Item[]>()
  for (const item of items) {
    const key = keyOf(item)
    if (groups.get(key)?.push(item) === undefined) groups.set(key, [item])
  }
  return groups
}
