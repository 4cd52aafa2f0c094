// The chunks of the package use each other's constants without getters, and still see a variable change.
import { execFileSync } from 'node:child_process'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { t } from 'tap'

t.test('only a variable keeps its getter', async t => {
  const cwd = t.testdir({
    'package.json': '{ "type": "commonjs" }',
    'shared.mjs': `export const steps = [1]
      export class Counter {}
      export let count = 0
      export function raise() { count += steps[0] }`,
    'a.mjs': "export * from './shared.mjs'",
    'b.mjs': "export * from './shared.mjs'"
  })
  const program = `import { build } from 'rolldown'
    import { plainExports } from './bin/build/plain-exports.mjs'
    const cwd = process.argv[1]
    const output = { format: 'cjs', dir: cwd, chunkFileNames: 'shared.js' }
    await build({ cwd, input: ['a.mjs', 'b.mjs'], plugins: [plainExports], output })`
  execFileSync(process.execPath, ['--input-type=module', '--eval', program, cwd])
  const shared = createRequire(join(cwd, 'a.js'))('./shared.js')
  const getters = Object.keys(shared).filter(name => !('value' in Object.getOwnPropertyDescriptor(shared, name)!))
  t.strictSame(getters, ['count'])
  shared.raise()
  t.equal(shared.count, 1)
})
