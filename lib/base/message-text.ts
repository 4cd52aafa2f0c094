// Turns values that come from users into short parts of messages. The work does not grow with the value.
import { isError } from './errors.ts'

/** Longer keys, names and values are truncated where a message quotes them. */
const quotedLengthMax = 80
/** Longer texts of errors are truncated where a message repeats them. */
const reasonLengthMax = 1000

/** The first `lengthMax` characters of a text, followed by dots if there are more. */
export function shorten(text: string, lengthMax = reasonLengthMax): string {
  return text.length > lengthMax ? `${text.slice(0, lengthMax)}...` : text
}

/** A key, name or value for a message: in quotation marks, short, and in one line. */
export function quote(text: string): string {
  // oxlint-disable-next-line no-control-regex -- replaces control characters
  return `'${shorten(text, quotedLengthMax).replaceAll(/[\u0000-\u001f\u007f]/g, '?')}'`
}

/** Works like `String`, but never throws: a function can throw anything, even an object without a prototype. */
export function stringOfThrown(thrown: unknown): string {
  try {
    return shorten(String(thrown))
  } catch {
    return 'an error without a description'
  }
}

/** The message of an error, or the text of any other value that a function has thrown. */
export function textOfThrown(thrown: unknown): string {
  return stringOfThrown(isError(thrown) ? thrown.message : thrown)
}
