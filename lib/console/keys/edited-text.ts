// The text of a value as it is shown and edited. Saving changes only what the user has changed, not the form
// of JSON or line ends.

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
  const end = stored.slice(json.length)
  return {
    shown,
    toStored: edited => (isJson(edited) ? form(withoutSpace(edited)) + end : withLineEnds(edited, stored))
  }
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
 * have more digits than JavaScript keeps.
 */
export function prettyText(text: string): string {
  try {
    const value: unknown = JSON.parse(text)
    return JSON.stringify(value) === withoutSpace(text) ? JSON.stringify(value, null, 2) : text
  } catch {
    return text
  }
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

function replaceOutsideStrings(json: string, pattern: RegExp, replace: (found: string) => string): string {
  const parts = new RegExp(`"[^"\\\\]*(?:\\\\.[^"\\\\]*)*"|${pattern.source}`, 'g')
  return json.replaceAll(parts, found => (found.startsWith('"') ? found : replace(found)))
}

/**
 * Restores the stored line endings in an edited text, since a textarea has only line feeds. The parts before and after
 * the change stay exactly as stored, even with mixed line endings.
 */
function withLineEnds(edited: string, stored: string): string {
  if (!stored.includes('\r\n')) return edited
  const before = stored.split('\n')
  const after = edited.split('\n')
  const plain = before.map(line => line.replace(/\r$/, ''))
  const lengthMax = Math.min(before.length, after.length)
  let start = 0
  while (start < lengthMax && plain[start] === after[start]) start++
  let end = 0
  while (end < lengthMax - start && plain.at(-1 - end) === after.at(-1 - end)) end++
  const changed = after.slice(start, after.length - end).map((line, at) => {
    const old = before[start + at]
    const isSameLine = after.length === before.length && old !== undefined
    const isLast = start + at === after.length - 1
    return isLast || (isSameLine && !old.endsWith('\r')) ? line : `${line}\r`
  })
  return [...before.slice(0, start), ...changed, ...before.slice(before.length - end)].join('\n')
}
