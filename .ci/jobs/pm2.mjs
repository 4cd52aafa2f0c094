// The configuration for pm2 in docs/develop/embedded-store.md: its workers share a store, and restarts lose no write.
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { blockOf } from '../support/manual.mjs'
import { freePort, UserDirectory } from '../support/user-directory.mjs'
import { textAt } from '../support/web-server.mjs'

const user = new UserDirectory('pm2')
// With its own directory, this job has its own daemon. The other variables keep pm2 from looking for updates.
Object.assign(process.env, { PM2_HOME: join(user.path, 'pm2'), PM2_DISCRETE_MODE: 'true', PM2_DISABLE_VERSION_CHECK: 'true' })
const pm2 = (...args) => user.run('node_modules/.bin/pm2', args)
const [storePort, port] = [await freePort(), await freePort()]
user.write('ecosystem.config.cjs', blockOf('docs/develop/embedded-store.md', 'ecosystem.config.cjs').replace('7001', storePort).replace("'max'", '2'))
user.write(
  'web.mjs',
  `import { createServer } from 'node:http'
  import { connect } from 'stretto'
  const db = connect(['127.0.0.1:${storePort}'], { timeout: '1m' })
  createServer(async (_, response) => response.end('visit ' + (await db.increment('visits')).value)).listen(${port}, '127.0.0.1')`
)
try {
  let visits = 0
  for (const command of ['start ecosystem.config.cjs', 'reload all', 'restart all']) {
    pm2(...command.split(' '))
    for (let left = 4; left > 0; left--) assert.equal(await textAt(port, '/'), `visit ${++visits}`)
    console.log(`the workers count every visit after pm2 ${command}`)
  }
} finally {
  pm2('kill')
}
