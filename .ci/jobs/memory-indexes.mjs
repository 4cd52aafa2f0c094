// Indexes in memory with real libraries, on Node, Bun and Deno: the examples of the manual, a bulk
// deletion with FlexSearch, and the vectors of Orama. All come from the registry.
import { readFileSync } from 'node:fs'
import { blockOf } from '../support/manual.mjs'
import { UserDirectory } from '../support/user-directory.mjs'

const user = new UserDirectory('bun', 'deno', 'minisearch@7', 'rbush@4', 'flexsearch@0.8', '@orama/orama@3')
const machines = user.write(
  'guide.mjs',
  `import MiniSearch from 'minisearch'
  import RBush from 'rbush'
  import { defineMachine, inMemory, table } from 'stretto/machine'
  ${blockOf('docs/core/machine-indexes.md', 'new MiniSearch')}
  ${blockOf('docs/reference/machine-recipes.md', 'new RBush')}
  export { assignNearest, desk, dispatch }`
)
user.write('indexes.mjs', readFileSync('.ci/support/index-libraries.mjs'))
for (const [runtime, ...args] of [['node'], ['node_modules/.bin/bun'], ['node_modules/.bin/deno', 'run', '--allow-all']]) {
  user.run(runtime, [...args, 'indexes.mjs', machines])
  console.log(`${runtime} keeps indexes of MiniSearch, RBush, FlexSearch and Orama in memory`)
}
