// The built code keeps its meaning when a bundler indents, minifies or shakes it.
// `.ci/bundlers.mjs` tries each bundler.
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { build, transform } from 'esbuild'
import { t } from 'tap'
import { FreshProject } from '../../helpers/package/fresh-project.ts'

const project = await FreshProject.create(t)
const dist = join(project.directory, 'node_modules/stretto/dist')
const files = readdirSync(dist, { recursive: true, encoding: 'utf8' })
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

t.test('no file requires itself, about which Rollup would warn', async t => {
  const cyclic = files.filter(({ name, code }) => code.includes(`require(".${name.slice('lib'.length)}")`))
  t.same(
    cyclic.map(({ name }) => name),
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
