// Keeps each string and template of the built code on one line.
//
// esbuild continues a long string on the next line, and shortens `\n` to a real line break in a template. A bundler
// that indents the code, as Rollup does with CommonJS, would then change the values of these literals.
import { parse, tokTypes } from 'acorn'
import { simple as walk } from 'acorn-walk'

const replacements = { '\\\n': '', '\n': '\\n' }

/** Returns code with the same meaning, in which no literal contains a line break. */
export function withSingleLineLiterals(code) {
  let result = ''
  let copiedUpTo = 0
  const onToken = ({ type, start, end }) => {
    if (type !== tokTypes.string && type !== tokTypes.template) return
    // The pattern takes each escape as a whole, because an escaped backslash does not continue its line.
    const literal = code.slice(start, end).replace(/\\.|\n/gs, found => replacements[found] ?? found)
    result += code.slice(copiedUpTo, start) + literal
    copiedUpTo = end
  }
  walk(parse(code, { ecmaVersion: 'latest', sourceType: 'module', onToken }), {
    // A tag such as `String.raw` can tell an escape from a line break.
    TaggedTemplateExpression({ quasi, start, end }) {
      if (quasi.quasis.some(({ value }) => value.raw.includes('\n')))
        throw new Error(`write this tagged template on one line: ${JSON.stringify(code.slice(start, end))}`)
    }
  })
  return result + code.slice(copiedUpTo)
}
