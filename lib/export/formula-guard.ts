// Keeps a spreadsheet from running exported text as a formula, in a way that an import can take back.
//
// A spreadsheet that splits at semicolons or tabs sees our quotation marks in the middle of its cells, where they
// protect nothing. So for it, a cell can begin after each semicolon, tab and line break of a text.
// A text that has apostrophes before a formula already gets one more, so that no two texts give the same cell.

/** What an import does with apostrophes that may be guards. */
export const apostropheChoices = ['remove', 'keep'] as const
export type ApostropheChoice = (typeof apostropheChoices)[number]

/** These are the characters with which OWASP's page on CSV injection lets a formula begin. */
const sign = String.raw`[=+\-@\uff1d\uff0b\uff0d\uff20]`
const leadingFormula = String.raw`'*(?:[\t\r\n]|\s*${sign})`
const separator = String.raw`[;\t\r\n]`
const innerFormula = String.raw`'*(?:[^\S\t\r\n]|")*${sign}`

const formulaPattern = new RegExp(`^${leadingFormula}|${separator}${innerFormula}`)
const leadingPattern = new RegExp(`^${leadingFormula}`)
const innerPattern = new RegExp(`${separator}(?=${innerFormula})`, 'g')
const leadingGuard = new RegExp(`^'(?=${leadingFormula})`)
const innerGuard = new RegExp(`(${separator})'(?=${innerFormula})`, 'g')

/** Inserts an apostrophe wherever a formula could begin. */
export function guardFormulas(text: string): string {
  if (!formulaPattern.test(text)) return text
  return (leadingPattern.test(text) ? "'" : '') + text.replace(innerPattern, "$&'")
}

/** The inverse of `guardFormulas`. */
export function withoutGuards(cell: string): string {
  return cell.includes("'") ? cell.replace(innerGuard, '$1').replace(leadingGuard, '') : cell
}
