// Refuses values with unintended characters, which env files, word processors and shells add to paths and passwords.
import { terminalControl } from '../errors/message-text.ts'
import type { TextPart } from '../errors/option-text.ts'
import { usageError } from '../errors/usage-error.ts'

/** Characters that control a terminal, end a line or change the direction of text. */
// oxlint-disable-next-line no-control-regex -- matches control characters on purpose
const controlCharacter = /[\u0000-\u001f\u007f-\u009f\u2028\u2029\u202a-\u202e\u2066-\u2069]/

/**
 * Escapes control characters and direction marks, so that untrusted text cannot control a terminal
 * or reorder its output.
 */
export function formatText(text: string): string {
  return text.replaceAll(terminalControl, character => {
    const escaped = JSON.stringify(character).slice(1, -1)
    return escaped === character ? `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}` : escaped
  })
}

const typographic = '[\\u2018-\\u201f\\u00ab\\u00bb\\u2039\\u203a]'
const quoted = new RegExp(`^(?:(["'])[^]*\\1|${typographic}[^]*${typographic})$`)
const openingQuote = new RegExp(`^(?:["']|${typographic})`)

/** Returns a path, id, name or token. `source` says where it comes from. @throws UsageError */
export function checkWord(source: TextPart, text: string): string {
  checkTrimmed(source, text)
  return openingQuote.test(text) ? refuse(source, 'begins with a quotation mark: remove it') : text
}

/** Returns a password that somebody can type. It may begin with a quotation mark. @throws UsageError */
export function checkNewPassword(source: TextPart, text: string): string {
  checkVisible(source, checkTrimmed(source, text))
  const space = /(?! )\p{Space_Separator}/u.exec(text)?.[0]
  return space === undefined ? text : refuse(source, `has the special space ${codePointOf(space)}: write a plain one`)
}

/** Joiners and variation selectors belong to a script or an emoji, but not between ASCII characters or at the ends. */
const joining = /\u200c|\u200d|\ufe0e|\ufe0f|[\u{e0020}-\u{e007f}]/u
const invisible = new RegExp(
  [
    String.raw`(?!${joining.source})\p{Default_Ignorable_Code_Point}`,
    String.raw`^\p{Join_Control}|\p{Join_Control}$`,
    // A keycap emoji is an ASCII character, a variation selector and U+20E3.
    String.raw`(?<=^|\p{ASCII})(?:${joining.source})(?=\p{ASCII}|$)`
  ].join('|'),
  'u'
)

/** Returns a string without characters that a screen does not show. @throws UsageError */
export function checkVisible(source: TextPart, text: string): string {
  const hidden = invisible.exec(text)?.[0]
  return hidden === undefined ? text : refuse(source, `has the invisible character ${codePointOf(hidden)}: remove it`)
}

function codePointOf(character: string): string {
  return `U+${character.codePointAt(0)!.toString(16).toUpperCase().padStart(4, '0')}`
}

function checkTrimmed(source: TextPart, text: string): string {
  checkPassword(source, checkEncoding(source, text))
  return text.trim() === text ? text : refuse(source, 'begins or ends with a space: remove it')
}

/** Returns a password, which may contain spaces and quotation marks. @throws UsageError */
export function checkPassword(source: TextPart, text: string): string {
  const control = controlCharacter.exec(text)?.[0]
  if (control === '\r') refuse(source, 'contains a carriage return: save the file that sets it with Unix line endings')
  if (control !== undefined) refuse(source, `contains the control character ${codePointOf(control)}: remove it`)
  return quoted.test(text)
    ? refuse(source, 'is in quotation marks, which are part of the value here: remove them')
    : text
}

/**
 * Returns an argument, a variable or typed text: Node puts U+FFFD in place of bytes that are not UTF-8.
 * @throws UsageError
 */
export function checkEncoding(source: TextPart, text: string): string {
  return text.includes('\ufffd') ? refuse(source, 'is not valid UTF-8: write it in UTF-8') : text
}

function refuse(source: TextPart, fault: string): never {
  throw usageError`${source} ${fault}`
}
