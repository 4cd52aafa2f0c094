// The text of a value as it is shown and edited. Saving changes only what the user has changed, not the form
// of JSON or line ends.
import { diffArrays } from 'diff'

interface EditedText {
  /** What the text area begins with. */
  readonly shown: string
  /** What is stored for the text in the text area. */
  readonly toStored: (edited: string) => string
}

/** JSON in one line is edited with line breaks, and stored in one line again. Any other text is edited as it is. */
export function editText(stored: string): EditedText {
  const shown = prettyText(stored)
  const json = stored.trimEnd()
  const form = shown === stored ? undefined : lineForms.find(form => form(withoutSpace(json)) === json)
  if (form === undefined) return { shown: stored, toStored: edited => withLineEnds(edited, stored) }
  const inOneLine = (text: string): string => (isJson(text) ? form(withoutSpace(text)) + finalSpaceOf(text) : text)
  return { shown, toStored: edited => withLineEnds(inOneLine(edited), stored) }
}

/** Whether the text is an object or an array in JSON. */
export function isJson(text: string): boolean {
  try {
    return typeof JSON.parse(text) === 'object' && text.trim() !== 'null'
  } catch {
    return false
  }
}

/**
 * JSON with line breaks; the text itself if it is not JSON, or if more than its white space would change: numbers can
 * have more digits than JavaScript keeps. A final line end stays, so that the user sees it.
 */
export function prettyText(text: string): string {
  try {
    const value: unknown = JSON.parse(text)
    return JSON.stringify(value) === withoutSpace(text) ? JSON.stringify(value, null, 2) + finalSpaceOf(text) : text
  } catch {
    return text
  }
}

function finalSpaceOf(text: string): string {
  return text.slice(text.trimEnd().length)
}

/** How programs and people write JSON in one line, from JSON without white space. */
const lineForms: readonly ((json: string) => string)[] = [
  json => json,
  withSpaces,
  json => replaceOutsideStrings(withSpaces(json), /\{(?!\})|(?<!\{)\}/, mark => (mark === '{' ? '{ ' : ' }'))
]

/** Formats JSON with spaces after separators, as Python does. */
function withSpaces(json: string): string {
  return replaceOutsideStrings(json, /[,:]/, mark => `${mark} `)
}

function withoutSpace(json: string): string {
  return replaceOutsideStrings(json, /\s+/, () => '')
}

export function replaceOutsideStrings(json: string, pattern: RegExp, replace: (found: string) => string): string {
  const parts = new RegExp(`"[^"\\\\]*(?:\\\\.[^"\\\\]*)*"|${pattern.source}`, 'g')
  return json.replaceAll(parts, found => (found.startsWith('"') ? found : replace(found)))
}

/**
 * Restores the stored line ends in an edited text, since a textarea has only line feeds. Each line that stays keeps its
 * own end, and a changed or new line gets that of the line whose place it takes.
 */
function withLineEnds(edited: string, stored: string): string {
  const storedEnds = stored.match(/\r\n?|\n/g) ?? ['\n']
  // The comparison takes seconds if thousands of lines have changed.
  if (new Set(storedEnds).size === 1) return edited.replaceAll('\n', storedEnds[0])
  const lines = edited.split('\n')
  const places: number[] = []
  let next = 0
  let start = 0
  for (const { added, removed, count } of diffArrays(stored.split(/\r\n?|\n/), lines)) {
    if (!added) [start, next] = [next, next + count]
    if (removed) continue
    for (let at = 0; at < count; at++) places.push(start + at)
    start = next
  }
  const endOf = (at: number): string => storedEnds[places[at]!] ?? storedEnds.at(-1)!
  return lines.map((line, at) => (at === lines.length - 1 ? line : line + endOf(at))).join('')
}
