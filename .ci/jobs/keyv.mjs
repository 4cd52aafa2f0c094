// The adapter with Keyv 6, which comes from the registry: the program of docs/develop/adapters.md, and the tests.
// The release is fixed, so that a new one cannot fail an old commit. `KEYV=latest` selects another.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { useNewerNode } from '../support/newer-node.mjs'
import { UserDirectory } from '../support/user-directory.mjs'

useNewerNode()
const user = new UserDirectory(`keyv@${process.env.KEYV ?? '6.2.0'}`)

const guide = readFileSync('docs/develop/adapters.md', 'utf8')
const [, program, output] = /```js cache\.mjs\n([^]*?)```\s*```text\n([^]*?)```/.exec(guide)
user.write('typed.mts', program)
user.run('node', [resolve('node_modules/typescript/bin/tsc'), '--noEmit', '--strict', '--skipLibCheck', '--module', 'nodenext', 'typed.mts'])

const withOwnNode = `import { startStore } from 'stretto/node'
const store = await startStore({ id: 'n1', listen: '127.0.0.1:0', dataDir: 'data', ballast: '0' })
${program.replace(/connect\(\[.*\]\)/, 'connect([store.address])')}
await store.stop()`
assert.equal(user.run('node', [user.write('cache.mjs', withOwnNode)]), output)

const tests = ['test/adapters/keyv.test.ts', 'test/adapters/differential/keyv.test.ts']
execFileSync('npm', ['test', '--silent', '--', ...tests], { stdio: 'inherit', env: { ...process.env, KEYV_6_PROJECT: user.path } })
