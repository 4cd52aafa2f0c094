// The chunks of the package use each other's constants without getters, and still see a variable change.
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { build } from 'rolldown'
import { t } from 'tap'
// @ts-expect-error The scripts of the build have no types.
import { plainExports } from '../../../bin/build/plain-exports.mjs'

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
  const output = { format: 'cjs', dir: cwd, chunkFileNames: 'shared.js' } as const
  await build({ cwd, input: ['a.mjs', 'b.mjs'], plugins: [plainExports], output })
  const shared = createRequire(join(cwd, 'a.js'))('./shared.js')
  const getters = Object.keys(shared).filter(name => !('value' in Object.getOwnPropertyDescriptor(shared, name)!))
  t.strictSame(getters, ['count'])
  shared.raise()
  t.equal(shared.count, 1)
})
