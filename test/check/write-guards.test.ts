// Our own adapters, commands, console and examples pass no guard that can be undefined, which would cause a warning.
// The compiler itself rules out further arguments.
import { join } from 'node:path'
import { t } from 'tap'
import { type CallExpression, isCallExpression, isPropertyAccessExpression, type Node } from 'typescript/unstable/ast'
import { API, type Checker, type Type } from 'typescript/unstable/sync'
import { writeGuards } from '../../lib/client/mistakes/undefined-guards.ts'
import { relativePath } from '../helpers/portable-paths.ts'
import { root } from '../tools/reference/public-api.ts'

/** The position of the argument with the guards, by method. */
const positions = new Map(
  Object.entries({ put: 2, update: 2, deleteWith: 2, delete: 1, transact: 1, commit: 0, txn: 0, deleteRange: 0 })
)

function callsIn(node: Node, calls: CallExpression[] = []): CallExpression[] {
  if (isCallExpression(node)) calls.push(node)
  node.forEachChild(child => void callsIn(child, calls))
  return calls
}

function membersOf(type: Type): readonly Type[] {
  return type.isUnionType() ? type.getTypes() : [type]
}

/** An optional property does not count, because the compiler has another type than `undefined` for its absence. */
function doubtfulGuardsOf(checker: Checker, type: Type): string[] {
  if (type.isUnionType()) return type.getTypes().flatMap(each => doubtfulGuardsOf(checker, each))
  return checker
    .getPropertiesOfType(type)
    .filter(({ name }) => writeGuards.has(name))
    .filter(guard => membersOf(checker.getTypeOfSymbol(guard)!).some(({ id }) => id === checker.getUndefinedType().id))
    .map(({ name }) => name)
}

t.test('no write of ours names a guard whose value can be undefined', async t => {
  const api = new API({ cwd: root })
  t.teardown(() => api.close())
  const configs = ['tsconfig.json', 'lib/console/tsconfig.json'].map(path => join(root, path))
  const snapshot = api.updateSnapshot({ openProjects: configs })
  const found = new Set<string>()
  for (const config of configs) {
    const { checker, program, rootFiles } = snapshot.getProject(config)!
    for (const file of rootFiles) {
      const path = relativePath(root, file)
      if (path.startsWith('test/')) continue
      for (const { expression, arguments: given } of callsIn(program.getSourceFile(file)!)) {
        const method = isPropertyAccessExpression(expression) ? expression.name.text : ''
        const options = given[positions.get(method) ?? given.length]
        if (options === undefined) continue
        const type = checker.getTypeAtLocation(options)!
        for (const guard of doubtfulGuardsOf(checker, type)) found.add(`${path}: ${guard} of ${method}`)
      }
    }
  }
  // That file casts its bounds to the public type, after it has left out the absent ones.
  const cast = ['from', 'to'].map(bound => `bin/support/input/txn-json.ts: ${bound} of deleteRange`)
  t.strictSame([...found].sort(), cast)
})
