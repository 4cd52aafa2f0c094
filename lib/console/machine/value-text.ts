// Writes the values of a defined machine as text. JSON would lose their BigInts, dates, maps, sets and bytes.
import { isBytes, toHex } from '../../base/bytes.ts'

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
