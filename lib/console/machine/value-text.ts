// Writes the values of a defined machine as text. JSON would lose their BigInts, dates, maps, sets and bytes.
import { isBytes, toHex } from '../../base/bytes.ts'
import { shorten } from '../../base/errors/message-text.ts'
import type { TableChange } from '../../machine/changes.ts'
import type { RowKey } from '../../machine/definition.ts'
import { dateOfText, parseTaggedJson } from '../../machine/tagged-json.ts'
import { replaceOutsideStrings } from '../keys/edited-text.ts'

function classOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice('[object '.length, -1)
}

export function machineValueText(value: unknown): string {
  if (typeof value === 'string') return JSON.stringify(value)
  if (typeof value === 'bigint') return `${value}n`
  if (isBytes(value)) return `Bytes(${toHex(value)})`
  if (Array.isArray(value)) return `[${value.map(machineValueText).join(', ')}]`
  const name = classOf(value)
  if (name === 'Date') return (value as Date).toJSON() ?? 'Invalid Date'
  if (name === 'Map' || name === 'Set') return `${name}(${machineValueText([...(value as Iterable<unknown>)])})`
  if (name !== 'Object') return Object.is(value, -0) ? '-0' : String(value)
  return `{${Array.from(fieldTexts(value), ([field, text]) => `${JSON.stringify(field)}: ${text}`).join(', ')}}`
}

/** The cells of a row by their columns. A value without fields has one cell. */
export function fieldTexts(value: unknown): Map<string, string> {
  const fields = classOf(value) === 'Object' ? (value as object) : { '(value)': value }
  return new Map(Object.entries(fields).map(([field, each]) => [field, machineValueText(each)]))
}

export function rowName({ table, key }: TableChange): string {
  return `${table} ${machineValueText(key)}`
}

export function changeVerb({ value, previous }: TableChange): string {
  return value === undefined ? 'deleted' : previous === undefined ? 'created' : 'changed'
}

/** Has a line such as `items.0.count: 1 → 2` for each field that differs. A long value is shown where it differs. */
export function differenceLines(before: unknown, after: unknown, lengthMax: number, path: string[] = []): string[] {
  const classes = String([...new Set([before, after].map(classOf))].filter(name => name !== 'Undefined'))
  const isNested = classes === 'Object' || classes === 'Array'
  const [olds, news] = [before, after].map(each => new Map(isNested ? Object.entries(each ?? {}) : []))
  const names = [...new Set([...olds!.keys(), ...news!.keys()])]
  if (names.length > 0)
    return names.flatMap(name => differenceLines(olds!.get(name), news!.get(name), lengthMax, [...path, name]))
  const [old = '', next = ''] = [before, after].map(each => (each === undefined ? '(none)' : machineValueText(each)))
  if (old === next) return []
  let equal = 0
  while (old[equal] === next[equal]) equal++
  const part = (text: string): string => shorten(equal < lengthMax ? text : `...${text.slice(equal - 20)}`, lengthMax)
  return [`${path.join('.') || '(value)'}: ${part(old)} → ${part(next)}`]
}

/** Returns each key that a typed text can mean, such as the number and the string for `1001`. @throws UsageError */
export function keysOfText(text: string): RowKey[] {
  if (text === '') return [[]]
  const json = replaceOutsideStrings(text, /\d{4}-\d\d-[^\s,\]]+/, date => `{"$date":"${date}"}`)
  const key = /^["[{]/.test(text) ? parseTaggedJson('the filter begins like JSON, but', json) : text
  const number = /^-?\d/.test(text) && !Number.isNaN(Number(text)) ? Number(text) : undefined
  return [number, dateOfText(key), classOf(key) === 'Object' ? text : (key as RowKey)].filter(
    each => each !== undefined
  )
}

/** A string key such as `[::1]:443` begins like JSON too. So broken JSON is a `fault` only if no key begins with it. */
export function filterOfText(text: string): { readonly keys: readonly RowKey[]; readonly fault?: Error } {
  try {
    return { keys: keysOfText(text) }
  } catch (error) {
    return { keys: [text], fault: error as Error }
  }
}
