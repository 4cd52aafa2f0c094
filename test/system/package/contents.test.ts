// The files of the packed package: their size, one copy of the server, and the list of bundled packages.
import { readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { FreshProject } from '../../helpers/package/fresh-project.ts'

t.test('the packed package', async t => {
  const installed = join((await FreshProject.create(t)).directory, 'node_modules/stretto')
  const files = readdirSync(installed, { recursive: true, encoding: 'utf8' })
    .map(name => join(installed, name))
    .filter(file => statSync(file).isFile())

  // The package takes about 6 MB. The margin leaves room for the code and the pages of a release, but not for the usual
  // accidents: source maps, a second copy of the server, or the declarations of all modules.
  await t.test('is smaller than 6.5 MB', async t => {
    const bytes = files.reduce((sum, file) => sum + statSync(file).size, 0)
    t.ok(bytes < 6_500_000, `${bytes} bytes`)
  })

  await t.test('contains the server once', async t => {
    const code = files.filter(file => file.endsWith('.js')).map(file => readFileSync(file, 'utf8'))
    t.equal(code.filter(text => /\bfunction startServer\d*\(/.test(text)).length, 1)
  })

  await t.test('lists the bundled packages with their versions', async t => {
    const list = readFileSync(join(installed, 'dist/BUNDLED.md'), 'utf8')
    const { packages } = JSON.parse(readFileSync(new URL('../../../package-lock.json', import.meta.url), 'utf8'))
    for (const name of ['commander', 'preact', 'ws']) {
      t.match(list, `| ${name} | ${packages[`node_modules/${name}`].version} |`)
    }
  })
})
