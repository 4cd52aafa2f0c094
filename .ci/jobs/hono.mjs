// The program for Hono in docs/develop/embedded-store.md: it compiles without a cast, counts visits and stops.
import assert from 'node:assert/strict'
import { resolve } from 'node:path'
import { blockOf, withFreePort } from '../support/manual.mjs'
import { useNewerNode } from '../support/newer-node.mjs'
import { UserDirectory } from '../support/user-directory.mjs'
import { startWebServer } from '../support/web-server.mjs'

useNewerNode()
const user = new UserDirectory('hono@4', '@hono/node-server@2', '@types/node@24')
user.write('hono.mts', withFreePort(blockOf('docs/develop/embedded-store.md', 'js hono.mjs')).replace('8080', 'Number(process.env.PORT)'))
user.run('node', [resolve('node_modules/typescript/bin/tsc'), '--strict', '--skipLibCheck', '--module', 'nodenext', '--types', 'node', 'hono.mts'])
for (const visit of [1, 2]) {
  const server = await startWebServer(['hono.mjs'], user.path)
  assert.equal(await server.get('/'), `visit ${visit}\n`)
  assert.equal(await server.stop('SIGTERM'), 0)
}
console.log('the program for Hono compiles, counts visits and stops')
