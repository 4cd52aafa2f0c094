// Unwraps the ids, dates and numbers of MongoDB's Extended JSON. Its other types have no plain form, and stay objects.
import { isFieldMap, replaceInJson, WrittenNumber } from '../../export/exact-json.ts'
import { parseInstant } from '../../protocol/kv/indexes/instant.ts'

const numberPattern = /^-?(?:0|[1-9]\d*)(?:\.\d+)?(?:e[+-]?\d+)?$/i

/** Returns the value itself if it has no wrapper. */
export function unwrapExtendedJson(value: unknown): unknown {
  return replaceInJson(value, plainValueOf)
}

function plainValueOf(value: unknown): unknown {
  const members = isFieldMap(value) ? Object.entries(value) : []
  if (members.length !== 1) return undefined
  const [name, content] = members[0]!
  if (name === '$date') return dateOf(content)
  if (typeof content !== 'string') return undefined
  if (name === '$oid') return content
  const isNumber = /^\$number(?:Int|Long|Double|Decimal)$/.test(name) && numberPattern.test(content)
  return isNumber ? new WrittenNumber(content) : undefined
}

/** MongoDB writes a date as text or as milliseconds. */
function dateOf(content: unknown): string | undefined {
  // A longer fraction stays, so that only the type of the column cuts it, and reports that.
  if (typeof content === 'string' && /\.\d{4}/.test(content)) return content
  const plain = typeof content === 'string' ? parseInstant(content) : (plainValueOf(content) ?? content)
  const instant = plain instanceof WrittenNumber ? plain.exact : plain
  return typeof instant === 'number' && new Date(instant).getTime() === instant
    ? new Date(instant).toISOString()
    : undefined
}
