// The store of docs/develop/vite.md in a built application of React Router.
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { blockOf, withFreePort } from '../support/manual.mjs'
import { useNewerNode } from '../support/newer-node.mjs'
import { UserDirectory } from '../support/user-directory.mjs'
import { startWebServer } from '../support/web-server.mjs'

useNewerNode()
const user = new UserDirectory('react', 'react-dom', 'isbot', 'vite', 'react-router@8', ...['dev', 'node', 'serve'].map(name => `@react-router/${name}@8`))
user.run('npm', ['pkg', 'set', 'type=module'])
user.write('vite.config.js', `import { reactRouter } from '@react-router/dev/vite'; export default { plugins: [reactRouter()] }`)
user.write('app/store.server.js', withFreePort(blockOf('docs/develop/vite.md', 'openStore'), 'thread: true'))
user.write('app/routes.js', 'export default []')
user.write(
  'app/root.jsx',
  `import { openStore } from './store.server.js'
  export const loader = async () => 'visit ' + (await (await openStore()).db.increment('visits')).value
  export default function Page({ loaderData }) { return <html><body>{loaderData}</body></html> }`
)
user.run('npx', ['react-router', 'build'])
assert(!existsSync(join(user.path, 'stretto-data')), 'the build has started a store')
const server = await startWebServer(['node_modules/.bin/react-router-serve', 'build/server/index.js'], user.path)
assert.match(await server.get('/'), /<body>visit 1</)
assert.match(await server.get('/'), /<body>visit 2</)
await server.stop('SIGKILL')
console.log('React Router builds without a store, and its server counts visits')
