// The files of the packed package: their size, one copy of the server, and the list of bundled packages.
import { readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { FreshProject } from '../../helpers/package/fresh-project.ts'

t.test('the packed package', async t => {
  const project = await FreshProject.create(t, ['express-session', 'socket.io-adapter'])
  const installed = join(project.directory, 'node_modules/stretto')
  const files = readdirSync(installed, { recursive: true, encoding: 'utf8' })
    .map(name => join(installed, name))
    .filter(file => statSync(file).isFile())

  // The package takes about 7.6 MB. The margin leaves room for the code and the pages of a release, but not for the
  // usual accidents: source maps, a second copy of the server, or the declarations of all modules.
  await t.test('is smaller than 7.7 MB', async t => {
    const bytes = files.reduce((sum, file) => sum + statSync(file).size, 0)
    t.ok(bytes < 7_700_000, `${bytes} bytes`)
  })

  await t.test('has the entries of 0.4.0 at their former paths too', async t => {
    const adapters = 'express-rate-limit express-session keyv next node-cron socket.io unstorage verrou'.split(' ')
    const paths = [
      ['node', 'server/embed.js'],
      ['queue', 'client/queue.js'],
      ['unstorage', 'integrations/unstorage.mjs'],
      ...adapters.map(name => [name, `integrations/${name}.js`])
    ]
    const program = `for (const [name, path] of ${JSON.stringify(paths)}) {
      const [entry, former] = [await import('stretto/' + name), await import('./node_modules/stretto/dist/lib/' + path)]
      const names = Object.keys(entry).filter(key => key !== 'default' || path.endsWith('.mjs'))
      if (names.length > 0 && names.every(key => former[key] === entry[key])) console.log(path)
    }`
    t.equal(await project.run(project.write('former.mjs', program)), paths.map(([, path]) => `${path}\n`).join(''))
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
