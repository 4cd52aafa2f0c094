// Lets a chunk export its constants, functions and classes as plain properties.
//
// rolldown gives each export of a shared chunk a getter. Until V8 has optimized a function, each use of an import then
// costs a call, which slows down a node that gets few requests.
import { RolldownMagicString } from 'rolldown'

export const plainExports = {
  name: 'plain exports',
  renderChunk(code) {
    const { body } = this.parse(code)
    const constants = new Set(body.flatMap(constantsOf))
    const textOf = ({ start, end }) => code.slice(start, end)
    const result = new RolldownMagicString(code)
    for (const statement of body) {
      if (!code.startsWith('Object.defineProperty(exports,', statement.start)) continue
      const [, name, { properties }] = statement.expression.arguments
      const returned = properties.find(({ key }) => key.name === 'get')?.value.body.body[0].argument
      if (returned !== undefined && constants.has(textOf(returned)))
        result.overwrite(statement.start, statement.end, `exports.${name.value} = ${textOf(returned)};`)
    }
    // The exports follow all mapped code, so the map stays valid. A new one would be twice as large.
    return { code: result.toString(), map: null }
  }
}

/** Returns the names that a statement declares, unless they can change later. rolldown declares a class with `var`. */
function constantsOf({ type, id, kind, declarations }) {
  if (type === 'FunctionDeclaration') return [id.name]
  if (type !== 'VariableDeclaration') return []
  return declarations
    .filter(({ init }) => kind === 'const' || init?.type === 'ClassExpression')
    .map(({ id }) => id.name)
}
