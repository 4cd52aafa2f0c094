// Compares the JSON of two releases: a later one may add fields, and texts for people may be reworded.

/** Fields whose values differ from run to run, and texts for people. */
const variable = new Set(
  `address age bytes clusterId endpoint error fingerprint id incarnation index leaseId ms operationId refused
  remaining risks silentMs`.split(/\s+/)
)

/** A result with types in the place of values that differ from run to run, for `t.match`. */
export function stablePart(result: unknown): unknown {
  return JSON.parse(JSON.stringify(result, replaced) ?? 'null')
}

function replaced(name: string, value: unknown): unknown {
  if (name === 'timings') return Object.fromEntries(Object.keys(value as object).map(stage => [stage, 'number']))
  return variable.has(name) && value !== null ? typeof value : value
}

/** The paths of all fields of `before` that `after` lacks, or holds as another type. Null fits every type. */
export function lostFields(before: unknown, after: unknown, path = ''): string[] {
  if (before === null || after === null) return []
  if (typeof before !== typeof after || Array.isArray(before) !== Array.isArray(after)) {
    return [`${path} was ${JSON.stringify(before)}, and is ${JSON.stringify(after) ?? 'gone'}`]
  }
  if (typeof before !== 'object') return []
  const [fields, others] = [Object.entries(before), new Map<string, unknown>(Object.entries(after as object))]
  // A list may be shorter than it was, but an empty one shows nothing.
  const shown = Array.isArray(before) ? fields.slice(0, Math.max(1, others.size)) : fields
  return shown.flatMap(([name, value]) => lostFields(value, others.get(name), `${path}.${name}`))
}
