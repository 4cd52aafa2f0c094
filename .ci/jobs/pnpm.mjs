// Installs the package with the current pnpm and the command of docs/operate/requirements.md, and runs the example
// order.mjs. pnpm hides the dependencies of stretto from the application, so a bundle has to find LevelDB elsewhere.
import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { build } from 'esbuild'
import { blockOf, orderOutput, orderProgram } from '../support/manual.mjs'
import { UserDirectory } from '../support/user-directory.mjs'

const user = new UserDirectory()
// Node would find the packages that npm has installed in a parent directory.
rmSync(join(user.path, 'node_modules'), { recursive: true })
user.run('npm', ['install', '--no-audit', '--no-fund', '--prefix', 'tools', 'pnpm'])
process.env.PATH = join(user.path, 'tools/node_modules/.bin') + delimiter + process.env.PATH
const project = join(user.path, 'project')
const shell = command => user.run('bash', ['-euc', command], project)

user.write('project/package.json', '{ "private": true }')
shell(blockOf('docs/operate/requirements.md', 'pnpm add').replace('/path/to', '..'))
// The next clone of the user's project needs no flags.
shell('rm -r node_modules && pnpm install --frozen-lockfile')
assert.match(shell('pnpm exec stretto --version'), /^\d+\.\d+\.\d+$/m)
const order = user.write('project/order.mjs', orderProgram({ thread: true }))
await build({ entryPoints: [order], outfile: join(project, 'out/order.mjs'), bundle: true, platform: 'node', format: 'esm' })
for (const file of ['order.mjs', 'out/order.mjs']) assert.equal(shell(`node ${file}`), orderOutput)
console.log(`pnpm ${shell('pnpm --version').trim()} installs the package, and order.mjs runs, also in a bundle`)
