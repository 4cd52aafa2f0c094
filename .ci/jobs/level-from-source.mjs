// Compiles LevelDB with the commands that docs/operate/requirements.md gives for Alpine on arm64, and runs the example
// order.mjs with the result. This tries the commands of npm on the present platform, and not Alpine itself.
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { blockOf, orderOutput, orderProgram } from '../support/manual.mjs'
import { UserDirectory } from '../support/user-directory.mjs'

const user = new UserDirectory()
user.run('bash', ['-euc', blockOf('docs/operate/requirements.md', 'apk add').replace(/^apk .*/, '')])
const addon = join(user.path, 'node_modules/classic-level/build/Release/classic_level.node')
assert(existsSync(addon), 'npm has not compiled LevelDB')
const printsAddon = `console.log(process.report.getReport().sharedObjects.filter(file => file.includes('classic')).join())`
assert.equal(user.run('node', [user.write('order.mjs', orderProgram({ thread: true }) + printsAddon)]), `${orderOutput}${addon}\n`)
console.log('order.mjs runs with a LevelDB that npm has compiled')
