// Reads and writes JSON without rounding a number unnoticed, as JSON.parse does with a 64-bit id.
import { quotedLengthMax, shorten } from '../base/errors/message-text.ts'
import { parseJson } from '../base/text/json.ts'

const levelsMax = 1_000
const stringOrNumber = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g

/** A decimal number that JavaScript would write differently, such as `19.90` or `9007199254740993`. */
export class WrittenNumber {
  readonly text: string

  constructor(text: string) {
    this.text = text
  }

  /** The number; null if it would be rounded, which means that it would be written with other significant digits. */
  get exact(): number | null {
    const number = Number(this.text)
    return Number.isFinite(number) && significantDigits(String(number)) === significantDigits(this.text) ? number : null
  }

  get roundingText(): string {
    return `the number ${shorten(this.text, quotedLengthMax)} would be rounded to ${Number(this.text)}`
  }

  /** @throws SyntaxError if the number would be rounded */
  toJSON(): number {
    const { exact } = this
    if (exact === null) throw new SyntaxError(this.roundingText)
    return exact
  }
}

function significantDigits(decimal: string): string {
  const mantissa = decimal.split(/e/i, 1)[0]!.replaceAll(/\D/g, '')
  return /[1-9](?:\d*[1-9])?/.exec(mantissa)?.[0] ?? ''
}

export interface ExactJson {
  /** It has a `WrittenNumber` for each number that JavaScript would write differently. */
  readonly value: unknown
  /** Whether the text is what `JSON.stringify` writes for the value. */
  readonly isCanonical: boolean
}

/** @throws SyntaxError, also for a name that an object has twice */
export function parseWithWrittenNumbers(text: string): ExactJson {
  // A canonical text repeats no name and rounds no number, and most texts are canonical.
  const canonical = parseCanonical(text)
  if (canonical !== undefined) return { value: canonical, isCanonical: true }
  const value = parseJson(text, levelsMax)
  const marked = text.replaceAll(stringOrNumber, token =>
    token.startsWith('"') || String(Number(token)) === token ? token : `"${token}"`
  )
  return { value: marked === text ? value : withWrittenNumbers(value, JSON.parse(marked)), isCanonical: false }
}

function parseCanonical(text: string): unknown {
  // Python and PostgreSQL write a space beside each colon, which the first member already shows.
  if (/^\{"\w*":? /.test(text)) return undefined
  try {
    const value: unknown = JSON.parse(text)
    return JSON.stringify(value) === text ? value : undefined
  } catch {
    return undefined
  }
}

/** `marked` is the same value with strings in place of the written numbers. */
function withWrittenNumbers(value: unknown, marked: unknown): unknown {
  if (typeof value === 'number' && typeof marked === 'string') return new WrittenNumber(marked)
  if (typeof value !== 'object' || value === null) return value
  const [members, markedMembers] = [value as Record<string, unknown>, marked as Record<string, unknown>]
  for (const name of Object.keys(members)) members[name] = withWrittenNumbers(members[name], markedMembers[name])
  return value
}

/** Writes a value of `parseWithWrittenNumbers` with all digits of its numbers. */
export function exactJsonText(value: unknown): string {
  if (value instanceof WrittenNumber) return value.text
  if (Array.isArray(value)) return `[${value.map(exactJsonText).join(',')}]`
  if (!isFieldMap(value)) return JSON.stringify(value)
  const members = Object.entries(value).map(([name, member]) => `${JSON.stringify(name)}:${exactJsonText(member)}`)
  return `{${members.join(',')}}`
}

/** Returns what `JSON.stringify` does, but faster for the many strings that need no escape. */
export function jsonOfString(text: string): string {
  return /[^ !#-[\]-\ud7ff]/.test(text) ? JSON.stringify(text) : `"${text}"`
}

/** Replaces each part of a value for which `replacementOf` returns one. Returns the value itself if there is none. */
export function replaceInJson(value: unknown, replacementOf: (part: object) => unknown): unknown {
  if (typeof value !== 'object' || value === null) return value
  const replacement = replacementOf(value)
  if (replacement !== undefined) return replacement
  const members: readonly unknown[] = Array.isArray(value) ? value : Object.values(value)
  const replaced = members.map(member => replaceInJson(member, replacementOf))
  if (replaced.every((member, at) => member === members[at])) return value
  return Array.isArray(value)
    ? replaced
    : Object.fromEntries(Object.keys(value).map((name, at) => [name, replaced[at]]))
}

/** Whether the value is a JSON object. */
export function isFieldMap(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value) && !(value instanceof WrittenNumber)
}
