// Every exported name, and every function of exported types, has a description that editors show.
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { t } from 'tap'
import { API, SymbolFlags, type Symbol as TypeSymbol } from 'typescript/unstable/sync'
import { portable } from '../helpers/portable-paths.ts'

const root = fileURLToPath(new URL('../..', import.meta.url))
const sources = portable(join(root, 'lib')).toLowerCase()
const adapters = [
  ...['express-rate-limit', 'keyv', 'next', 'socket.io', 'unstorage'].map(name => `${name}/${name}`),
  'express-session',
  'node-cron',
  'verrou'
].map(name => `lib/adapters/${name}.ts`)
const modules = [
  'lib/index.ts',
  'lib/client/browser.ts',
  'lib/queue/queue.ts',
  'lib/collection/collection.ts',
  'lib/embedded/embed.ts',
  'lib/machine/machine.ts',
  ...adapters
]

t.test('public names have a description', async t => {
  const api = new API({ cwd: root })
  t.teardown(() => api.close())
  const config = join(root, 'tsconfig.json')
  const project = api.updateSnapshot({ openProjects: [config] }).getProject(config)!
  const { checker, program } = project
  const isDescribed = (symbol: TypeSymbol): boolean => symbol.getDocumentationComment(checker) !== ''
  const missing = new Set<string>()
  let count = 0
  for (const path of modules) {
    const module = checker.getSymbolAtLocation(program.getSourceFile(join(root, path))!)!
    for (const exported of checker.getExportsOfModule(module)) {
      const symbol = (exported.flags & SymbolFlags.Alias) === 0 ? exported : checker.getAliasedSymbol(exported)
      count++
      if (!isDescribed(symbol)) missing.add(symbol.name)
      const type =
        (symbol.flags & SymbolFlags.Type) === 0
          ? checker.getTypeOfSymbol(symbol)
          : checker.getDeclaredTypeOfSymbol(symbol)
      for (const member of checker.getPropertiesOfType(type!)) {
        const isOwn = member.declarations.some(({ path: file }) => file.toLowerCase().startsWith(sources))
        const isFunction = (member.flags & SymbolFlags.Method) !== 0
        if (!isOwn || !isFunction || member.name.startsWith('__') || member.name.startsWith('#')) continue
        count++
        if (!isDescribed(member)) missing.add(`${symbol.name}.${member.name}`)
      }
    }
  }
  t.ok(count > 100, `${count} names`)
  t.same([...missing].sort(), [])
})
