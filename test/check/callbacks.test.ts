// A function that takes a `Done` does not call it before it returns. The compiler cannot check that, because `Done` and
// `EagerDone` have the same shape. This test follows calls and closures, but no callback that is stored in an object.
import { readFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { t } from 'tap'
import {
  type CallExpression,
  isArrowFunction,
  isCallExpression,
  isIdentifier,
  isParameterDeclaration,
  isVariableDeclaration,
  type Node,
  type ParameterDeclaration
} from 'typescript/unstable/ast'
import { API, type Checker, type Type } from 'typescript/unstable/sync'
import { root } from '../tools/reference/public-api.ts'

/** `EagerDone`, and the callbacks of the same kind that have a name of their own. */
const eagerTypes = new Set(['EagerDone', 'ReadDone', 'WriteDone', 'TurnsDone'])

const nameOf = (type: Type | undefined): string => type?.getAliasSymbol()?.name ?? ''

function descendantsOf(node: Node, found: Node[] = []): Node[] {
  found.push(node)
  node.forEachChild(child => void descendantsOf(child, found))
  return found
}

/** Whether the function that has this parameter can call it before it returns. */
function isCalledEagerly(checker: Checker, parameter: ParameterDeclaration): boolean {
  // The parameter, and the local functions that call it.
  const callers = new Set([parameter.name.getText()])
  const isCaller = (node: Node): boolean =>
    isIdentifier(node) ? callers.has(node.text) : isArrowFunction(node) && reachesCall(node.body)
  const isEagerAt = (call: CallExpression, position: number): boolean =>
    eagerTypes.has(nameOf(checker.getContextualType(call.arguments[position]!)))
  const reachesCall = (node: Node): boolean => {
    if (isArrowFunction(node)) return false
    if (isCallExpression(node)) {
      if (isCaller(node.expression)) return true
      if (node.arguments.some((argument, position) => isCaller(argument) && isEagerAt(node, position))) return true
    }
    return node.forEachChild(reachesCall) === true
  }
  const variables = descendantsOf(parameter.parent).filter(isVariableDeclaration)
  for (let known = 0; known < callers.size; ) {
    known = callers.size
    for (const { name, initializer } of variables) if (initializer && isCaller(initializer)) callers.add(name.getText())
  }
  return parameter.parent.forEachChild(reachesCall) === true
}

t.test('only an EagerDone is called before the function that takes it has returned', async t => {
  const api = new API({ cwd: root })
  t.teardown(() => api.close())
  const config = join(root, 'tsconfig.build.json')
  const { checker, program } = api.updateSnapshot({ openProjects: [config] }).getProject(config)!
  const eagerCalls = program
    .getSourceFileNames()
    .filter(
      file => relative(root, file).startsWith('lib') && /Done\b|\(done\b|\bdone\)/.test(readFileSync(file, 'utf8'))
    )
    .flatMap(file =>
      descendantsOf(program.getSourceFile(file)!)
        .filter(isParameterDeclaration)
        .filter(parameter => parameter.type === undefined || parameter.type.getText().includes('Done'))
        .map(parameter => ({ parameter, type: nameOf(checker.getTypeAtLocation(parameter)) }))
        .filter(({ parameter, type }) => type.endsWith('Done') && isCalledEagerly(checker, parameter))
        .map(({ parameter, type }) => ({
          type,
          where: `${relative(root, file)}: ${parameter.parent.getText().split('\n')[0]}`
        }))
    )
  t.strictSame(
    eagerCalls.filter(({ type }) => type === 'Done').map(({ where }) => where),
    []
  )
  t.ok(
    eagerCalls.some(({ where }) => where.includes('changeMembership(')),
    'the search finds a known case'
  )
})
