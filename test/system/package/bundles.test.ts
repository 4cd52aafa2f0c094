// The built code keeps its meaning when a bundler indents, minifies or shakes it.
// `.ci/jobs/bundlers.mjs` tries each bundler.
import { readFileSync } from 'node:fs'
import { join, posix } from 'node:path'
import { build, transform } from 'esbuild'
import { t } from 'tap'
import { FreshProject } from '../../helpers/package/fresh-project.ts'
import { pathsUnder } from '../../helpers/portable-paths.ts'

const project = await FreshProject.create(t)
const dist = join(project.directory, 'node_modules/stretto/dist')
const files = pathsUnder(dist)
  .filter(name => /^(lib|browser)\b.*\.m?js$/.test(name))
  .map(name => ({ name, code: readFileSync(join(dist, name), 'utf8') }))

/** Programs that differ only in their layout get the same text. */
async function withoutLayout(code: string): Promise<string> {
  return (await transform(code, { minifyWhitespace: true, legalComments: 'none' })).code
}

t.test('indentation changes the meaning of no file', async t => {
  const changed: string[] = []
  for (const { name, code } of files) {
    if ((await withoutLayout(code)) !== (await withoutLayout(code.replaceAll('\n', '\n\t')))) changed.push(name)
  }
  t.same(changed, [])
  t.ok(files.length > project.entries.length)
})

t.test('no file of the library is part of a cycle, about which Rollup would warn', async t => {
  const required = new Map(
    files.map(({ name, code }) => [
      name,
      Array.from(code.matchAll(/\brequire\("(\.[^"]+)"\)/g), ([, path]) => posix.join(name, '..', path!))
    ])
  )
  const isCyclic = (name: string): boolean => {
    const reached = new Set(required.get(name))
    for (const file of reached) for (const next of required.get(file) ?? []) reached.add(next)
    return reached.has(name)
  }
  t.ok(required.get('lib/index.js')!.includes('lib/client/client.js'))
  // The program loads its commands on demand, and these use parts of it. Nobody bundles the program.
  t.strictSame(
    [...required.keys()].filter(name => !name.startsWith('lib/bin.') && isCyclic(name)),
    []
  )
})

t.test('the example order.mjs runs in a bundle that is minified and shaken', async t => {
  const readme = readFileSync(join(dist, '../examples/README.md'), 'utf8')
  const [, program, output] = /```js order\.mjs\n(.*?)```.*?```text\n(.*?)```/s.exec(readme)!
  const contents = program!.replace(/listen: '.+?'/, "listen: '127.0.0.1:0', ballast: '0'")
  const outfile = join(project.directory, 'bundle.mjs')
  const stdin = { contents, resolveDir: project.directory }
  await build({ stdin, outfile, bundle: true, platform: 'node', format: 'esm', minify: true, treeShaking: true })
  t.equal(await project.run(outfile), output)
})
