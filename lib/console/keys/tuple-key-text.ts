// Shows a key that `tupleKey` has built as its parts, for people who read the console or a table of a command.
//
// A key does not record the types of its parts: a date is stored as its milliseconds, and `{ descending: 4 }` as -4.
// So this file chooses the most likely reading, under one rule: `tupleKey` builds exactly the stored key from the parts
// that are shown. So `keyOfTupleText` can turn the text back into the key.
import { type KeyPart, tupleKey } from '../../client/values/tuple-key.ts'

/** Whole numbers in this range are shown as dates, because few other numbers in a key are this large. */
const dateMsMin = Date.UTC(2000, 0)
const dateMsMax = Date.UTC(2100, 0)

interface ShownPart {
  readonly part: KeyPart
  readonly text: string
}

/**
 * Returns a text such as `by-status/("open", descending 2030-01-07T09:30:00.000Z, 42)`, or null if the key does not
 * look like a tuple. What precedes the last slash of the first part is taken as the prefix of a namespace.
 */
export function tupleKeyText(key: string): string | null {
  if (!key.endsWith('#')) return null
  const start = key.lastIndexOf('/', key.indexOf('#')) + 1
  const fields = key.slice(start, -1).split('#')
  const texts: string[] = []
  for (const field of fields) {
    const readings = [readNumber(field), readDescendingString(field), readString(field)]
    const shown = readings.find(reading => reading !== null && tupleKey(reading.part) === `${field}#`)
    // One string alone is readable as it is, and may well be an ordinary key, such as `languages/C#`.
    if (!shown || (fields.length === 1 && typeof shown.part === 'string')) return null
    texts.push(shown.text)
  }
  return `${key.slice(0, start)}(${texts.join(', ')})`
}

const partPattern = /(descending )?("(?:[^"\\]|\\.)*"|[\w.:+-]+)/g
const tuplePattern = new RegExp(`^(|.*?/)\\((${partPattern.source}(?:, ?${partPattern.source})*)\\)$`, 's')

/** Returns the key that `tupleKeyText` shows as this text, or null if the text does not have that form. */
export function keyOfTupleText(text: string): string | null {
  const [, prefix, list] = tuplePattern.exec(text) ?? []
  if (list === undefined) return null
  const parts: KeyPart[] = []
  for (const [, descending, shown] of list.matchAll(partPattern)) {
    const value = valueOfPart(shown!)
    if (value === null) return null
    parts.push(descending === undefined ? value : { descending: value })
  }
  return prefix! + tupleKey(...parts)
}

function valueOfPart(text: string): string | number | null {
  if (text.startsWith('"')) {
    try {
      return JSON.parse(text) as string
    } catch {
      return null
    }
  }
  if (new Date(text).toJSON() === text) return Date.parse(text)
  return text !== 'NaN' && String(Number(text)) === text ? Number(text) : null
}

function readNumber(field: string): ShownPart | null {
  if (!/^[\da-f]{16}$/.test(field)) return null
  const isNegative = field < '8'
  const size = -new DataView(bytesOfHex(field, isNegative).buffer).getFloat64(0)
  // A random id of 16 hexadecimal digits decodes too, but nearly always to a number that nobody would write.
  const isShortFraction = size >= 1e-6 && size < 1e12 && Number(size.toPrecision(14)) === size
  if (!Number.isSafeInteger(size) && !isShortFraction && size !== Number.POSITIVE_INFINITY) return null
  const part = isNegative ? -size : size
  if (!Number.isInteger(size) || size < dateMsMin || size >= dateMsMax) return { part, text: String(part) }
  return { part, text: `${isNegative ? 'descending ' : ''}${new Date(size).toISOString()}` }
}

function readDescendingString(field: string): ShownPart | null {
  if (!/^(?:[\da-f]{2})*~$/.test(field)) return null
  const descending = new TextDecoder('utf-8', { ignoreBOM: true }).decode(bytesOfHex(field.slice(0, -1), true))
  return { part: { descending }, text: `descending ${JSON.stringify(descending)}` }
}

function readString(field: string): ShownPart {
  const part = field.replaceAll(/\$([\da-f]{2})/g, (_, code: string) => String.fromCharCode(Number.parseInt(code, 16)))
  return { part, text: JSON.stringify(part) }
}

function bytesOfHex(digits: string, isInverted: boolean): Uint8Array {
  return Uint8Array.from(digits.match(/../g) ?? [], pair => Number.parseInt(pair, 16) ^ (isInverted ? 0xff : 0))
}
