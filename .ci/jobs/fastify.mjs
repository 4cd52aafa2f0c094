// The server with Fastify in docs/develop/adapters.md, started twice: sessions and limits hold on both.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { freePort, UserDirectory } from '../support/user-directory.mjs'

const guide = readFileSync('docs/develop/adapters.md', 'utf8')
const [, packages, text] = /^## Fastify[\s\S]*?npm install (.*)\n[\s\S]*?```js fastify\.mjs\n([\s\S]*?)```/m.exec(guide)
const user = new UserDirectory(...packages.split(' '))
const { startStore } = createRequire(join(user.path, 'main.js'))('stretto/node')
const store = await startStore({ id: 'n1', listen: '127.0.0.1:0', dataDir: join(user.path, 'data') })

/** A cookie with `expires` and no `maxAge` keeps its date, and its session ends then. */
async function expectFixedEnd() {
  const load = createRequire(join(user.path, 'main.js'))
  const expires = new Date(Date.now() + 3_600_000)
  const app = load('fastify')()
  await app.register(load('@fastify/cookie'))
  await app.register(load('@fastify/session'), {
    store: new (load('stretto/express-session').SessionStore)(store.db),
    secret: 'a secret of at least 32 characters',
    cookie: { expires, secure: false }
  })
  app.get('/', async ({ session }) => session.sessionId)
  let cookie = ''
  for (let left = 3; left > 0; left--) {
    const { headers, body: id } = await app.inject({ url: '/', headers: { cookie } })
    assert.ok(headers['set-cookie'].includes(`Expires=${expires.toUTCString()}`), headers['set-cookie'])
    assert.equal(JSON.parse((await store.db.get(`sessions/${id}`)).value).cookie.expires, expires.toISOString())
    cookie = headers['set-cookie'].split(';')[0]
  }
}

const ports = [await freePort(), await freePort()]
const servers = ports.map((port, at) => {
  const program = text.replace(/connect\(\[.*\]\)/, `connect(['${store.address}'])`).replace('8080', port)
  return spawn(process.execPath, [user.write(`server-${at}.mjs`, program)], { stdio: 'inherit' })
})
try {
  const ask = async (port, path, headers = {}) => {
    for (;;) {
      try {
        return await fetch(`http://127.0.0.1:${port}${path}`, { headers })
      } catch {
        if (servers.some(({ exitCode }) => exitCode !== null)) throw new Error('the server has ended')
        await sleep(50)
      }
    }
  }
  const [one, other] = ports
  const first = await ask(one, '/')
  const cookie = first.headers.get('set-cookie').split(';')[0]
  assert.equal(await first.text(), 'visit 1\n')
  assert.equal(await (await ask(other, '/', { cookie })).text(), 'visit 2\n')
  assert.equal(await (await ask(one, '/', { cookie })).text(), 'visit 3\n')
  const found = [await ask(one, '/search'), await ask(other, '/search'), await ask(one, '/search')]
  assert.deepEqual(
    found.map(({ status }) => status),
    [200, 200, 429]
  )
  assert.match(found[2].headers.get('retry-after'), /^[1-9]\d?$/)
  // A flood is refused without a write for each request.
  const writes = async () => (await store.db.read('any')).revision
  const before = await writes()
  for (let left = 60; left > 0; left--) assert.equal((await ask(one, '/search')).status, 429)
  assert.ok((await writes()) - before < 20)
  await expectFixedEnd()
  console.log('two servers with Fastify share sessions and rate limits')
} finally {
  for (const server of servers) server.kill()
  await store.stop()
}
