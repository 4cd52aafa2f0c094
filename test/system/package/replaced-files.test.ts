// The build fails if it misses a file that it must replace. Otherwise a node would lack its console, for example.
import { spawnSync } from 'node:child_process'
import { t } from 'tap'

t.test('the build refuses exactly the replacements that match no module', async t => {
  const program = `import { build } from 'rolldown'
    import { replacedFiles } from './bin/build/replaced-files.mjs'
    const plugins = [replacedFiles({ 'lib/index.ts': 'export const replaced = true', 'lib/moved.ts': '' })]
    await build({ input: 'lib/index.ts', plugins, write: false })`
  const cwd = new URL('../../..', import.meta.url)
  const { status, stderr } = spawnSync(process.execPath, ['--input-type=module', '-e', program], {
    cwd,
    encoding: 'utf8'
  })
  t.equal(status, 1)
  t.match(stderr, 'the build must replace lib/moved.ts, which nothing imports')
})
