// Keeps a spreadsheet from running exported text as a formula.
//
// A spreadsheet that splits at semicolons or tabs sees our quotation marks in the middle of its cells, where they
// protect nothing. So for it, a cell can begin after each semicolon, tab and line break of a text.

/** These are the characters with which OWASP's page on CSV injection lets a formula begin. */
const sign = String.raw`[=+\-@\uff1d\uff0b\uff0d\uff20]`
const leadingFormula = String.raw`[\t\r\n]|\s*${sign}`
const separator = String.raw`[;\t\r\n]`
const innerFormula = String.raw`(?:[^\S\t\r\n]|")*${sign}`

const formulaPattern = new RegExp(`^(?:${leadingFormula})|${separator}${innerFormula}`)
const leadingPattern = new RegExp(`^(?:${leadingFormula})`)
const innerPattern = new RegExp(`${separator}(?=${innerFormula})`, 'g')
const guardPattern = new RegExp(`^'(?:${leadingFormula})|${separator}'${innerFormula}`)

/** Inserts an apostrophe wherever a formula could begin. */
export function guardFormulas(text: string): string {
  if (!formulaPattern.test(text)) return text
  return (leadingPattern.test(text) ? "'" : '') + text.replace(innerPattern, "$&'")
}

export function hasFormulaGuard(text: string): boolean {
  return guardPattern.test(text)
}
