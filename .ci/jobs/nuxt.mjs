// The store of docs/develop/vite.md in a built application of Nuxt, and both ways in which docs/develop/adapters.md gives
// the driver for unstorage to Nitro and Nuxt.
import assert from 'node:assert/strict'
import { existsSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import { connect } from 'stretto'
import { blockOf } from '../support/manual.mjs'
import { useNewerNode } from '../support/newer-node.mjs'
import { freePort, UserDirectory } from '../support/user-directory.mjs'
import { startWebServer } from '../support/web-server.mjs'

useNewerNode()
process.env.NUXT_TELEMETRY_DISABLED = '1'
const user = new UserDirectory('nuxt@4', 'nitropack@2')
const address = `127.0.0.1:${await freePort()}`
const [config, plugin] = ['defineNitroConfig', 'defineNitroPlugin'].map(name => blockOf('docs/develop/adapters.md', name).replace('127.0.0.1:7001', address))
const storesItem = key => `export default defineEventHandler(() => useStorage('shared').setItem('${key}', 'stored').then(() => 'done'))`

user.write('nuxt/nuxt.config.mjs', config.replace(/defineNitroConfig\((.*)\)/s, 'defineNuxtConfig({ nitro: $1 })'))
user.write('nuxt/app/app.vue', '<template><p>a page</p></template>')
user.write('nuxt/server/utils/store.js', blockOf('docs/develop/vite.md', 'openStore').replace('dataDir', `listen: '${address}', ballast: '0', thread: true, $&`))
user.write('nuxt/server/routes/visit.js', `export default defineEventHandler(async () => 'visit ' + (await (await openStore()).db.increment('visits')).value)`)
user.write('nuxt/server/routes/item.js', storesItem('nuxt'))
user.run(join(user.path, 'node_modules/.bin/nuxt'), ['build'], join(user.path, 'nuxt'))
assert(!existsSync(join(user.path, 'nuxt/stretto-data')), 'the build has started a store')

user.write('nitro/plugins/storage.js', plugin)
user.write('nitro/routes/item.js', storesItem('nitro'))
user.run(join(user.path, 'node_modules/.bin/nitropack'), ['build'], join(user.path, 'nitro'))

// Users deploy only the directory .output, into which Nitro has copied the files that it found to be needed.
renameSync(join(user.path, 'node_modules'), join(user.path, 'not-deployed'))
const start = name => startWebServer(['.output/server/index.mjs'], join(user.path, name))
const nuxt = await start('nuxt')
assert.deepEqual([await nuxt.get('/visit'), await nuxt.get('/visit')], ['visit 1', 'visit 2'])
const nitro = await start('nitro')
const db = connect([address])
for (const [name, server] of Object.entries({ nuxt, nitro })) {
  assert.equal(await server.get('/item'), 'done')
  assert.equal((await db.get(`unstorage/${name}`))?.value, 'stored', name)
}
await db.close()
for (const server of [nitro, nuxt]) await server.stop('SIGKILL')
console.log('Nuxt runs a store, and Nuxt and Nitro keep their items in it')
