// Turns values that come from users into short parts of messages. The work does not grow with the value.
import { isError } from './errors.ts'

/** Longer keys, names and values are truncated where a message quotes them. */
export const quotedLengthMax = 80
/** Longer texts of errors are truncated where a message repeats them. */
const reasonLengthMax = 1000

/** Characters that control a terminal, end a line, or change the direction of the text around them. */
export const terminalControl = /[\p{Cc}\p{Bidi_Control}\u2028\u2029]/gu

/** The first `lengthMax` characters of a text, followed by dots if there are more. */
export function shorten(text: string, lengthMax = reasonLengthMax): string {
  return text.length > lengthMax ? `${text.slice(0, lengthMax)}...` : text
}

/** A key, name or value for a message: in quotation marks, short, and in one line. */
export function quote(text: string): string {
  return quoteWhole(shorten(text, quotedLengthMax))
}

/** Like `quote`, for a stored key that the reader has to look up. */
export function quoteWhole(text: string): string {
  return `'${text.replaceAll(terminalControl, '?')}'`
}

/** Paths and addresses are longer than keys, and an operator needs them whole. */
const quotationLengthMax = 300
const messageLengthMax = 2000

/**
 * Truncates the parts of a finished message that are in quotation marks. If the message is still too long, its middle
 * is left out, because the end says how to correct the input.
 */
export function shortenQuotations(message: string): string {
  if (message.length <= quotationLengthMax) return message
  const text = message.replaceAll(/(?<!\w)(?:'[^']*'|"[^"]*")/g, quotation =>
    quotation.length > quotationLengthMax ? shorten(quotation, quotedLengthMax) + quotation[0] : quotation
  )
  if (text.length <= messageLengthMax) return text
  return shorten(text, quotationLengthMax) + text.slice(-quotationLengthMax)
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
  // The message is read during the conversion, because its getter may throw.
  return stringOfThrown({ toString: () => String(isError(thrown) ? thrown.message : thrown) })
}
