// Describes indexes for operators. The names of a program are not stored, so an index is known by its definition.
import { isBytes } from '../../base/bytes.ts'
import { quote } from '../../base/errors/message-text.ts'
import { formatDuration } from '../../base/text/duration-text.ts'
import { decodeText } from '../../client/values/encoding.ts'
import { redeclareAfterMs } from '../../protocol/kv/indexes/commands.ts'
import type { FieldValue, IndexDefinition, IndexField } from '../../protocol/kv/indexes/definition.ts'
import type { IndexStatus } from '../../protocol/kv/indexes/inspection.ts'
import { recordPatternOf } from '../definition/pattern.ts'
import { patternText } from './patterns.ts'

/** Two indexes of the same records can have different namespaces, such as one customer and all of them. */
export function collectionText(index: IndexDefinition): string {
  const namespace = patternText(index.namespacePattern) || 'all keys'
  return patternText(index.keyPattern) === '' ? namespace : `${patternText(recordPatternOf(index))} across ${namespace}`
}

/** The name of a field in a query, such as `address.city` or `tags`. */
export function fieldName({ path }: IndexField): string {
  return path.filter(isBytes).map(decodeText).join('.')
}

/** The path of a field in a declaration, such as `lines[].product`. */
export function pathText({ path }: IndexField): string {
  return path.map((name, at) => (name === null ? '[]' : `${at === 0 ? '' : '.'}${decodeText(name)}`)).join('')
}

/** A string has quotation marks, so that the type is visible. */
export function valueText(value: FieldValue): string {
  return isBytes(value) ? JSON.stringify(decodeText(value)) : String(value)
}

/** For example `unique: room, cells[]; only if status is "held" or "confirmed"`. */
export function definitionText({ fields, isUnique, conditions, excludesNested }: IndexDefinition): string {
  const text = `${isUnique ? 'unique: ' : ''}${fields.map(fieldText).join(', ')}${excludesNested ? '; no nested keys' : ''}`
  const tests = conditions.map(({ field, values }) => `${fieldText(field)} is ${values.map(valueText).join(' or ')}`)
  return tests.length === 0 ? text : `${text}; only if ${tests.join(', and ')}`
}

function fieldText(field: IndexField): string {
  const notes = field.ignoresCase ? ['any case'] : []
  if (field.isDate) notes.push('date')
  if (field.defaultValue !== null) notes.push(`default ${valueText(field.defaultValue)}`)
  return `${field.isDescending ? '-' : ''}${pathText(field)}${notes.length === 0 ? '' : ` (${notes.join(', ')})`}`
}

/** `totalKeys` is the result of `countBuildKeys`. Keys come and go during a build, so it is only an estimate. */
export function stateText({ state, isGuard, visitedKeys, hasFigures }: IndexStatus, totalKeys: number | null): string {
  if (isGuard && state === 'dropping') return 'guarding'
  if (state !== 'building' || !hasFigures) return state
  if (totalKeys === null) return `building, ${visitedKeys} keys done`
  return `building, ${Math.min(99, Math.floor((100 * visitedKeys) / Math.max(1, totalKeys)))}%`
}

/** Counts the records that the application has to change, such as `2 duplicates`. */
export function problemTexts({ state, duplicates, oversized }: IndexStatus): string[] {
  return Object.entries({ duplicate: duplicates, 'oversized record': oversized })
    .filter(([, count]) => count > 0 && state !== 'dropping')
    .map(([noun, count]) => `${count} ${noun}${count === 1 ? '' : 's'}`)
}

/** A program reports its use only at intervals, so a shorter time would claim more than the cluster knows. */
export function lastUseText({ unusedMs }: IndexStatus): string {
  return unusedMs < redeclareAfterMs ? `within ${redeclareAfterMs / 60_000}m` : `${formatDuration(unusedMs)} ago`
}

/** Such a time may be meant as the text on a clock, so it counts as no problem. */
export function zonelessTimeText(id: number, field: string): string {
  const remedy =
    "if the application reads it as an instant, add the zone to such times, and give the field type: 'date'"
  return `index ${id} compares ${quote(field)} as text, and this time has no zone, so queries can miss it: ${remedy}`
}
