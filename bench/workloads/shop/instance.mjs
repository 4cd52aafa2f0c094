// One instance of the shop: Express with sessions in its own store or in Redis. It is JavaScript and loads the built
// package, so that its memory and CPU time are those of a real application.
import { once } from 'node:events'
import { createRequire } from 'node:module'
import { callbackify } from 'node:util'
import express from 'express'
import session from 'express-session'

const settings = JSON.parse(process.argv[2])
const { sessions, status } = settings.kind === 'stretto' ? await openOwnStore(settings) : await openRedis(settings)

const app = express()
app.use(
  session({ store: sessions, secret: 'shop', cookie: { maxAge: 3_600_000 }, resave: false, saveUninitialized: false })
)
app.get('/change', (request, response) => {
  request.session.visits = (request.session.visits ?? 0) + 1
  response.json(request.session.visits)
})
app.get('/read', (request, response) => response.json(request.session.visits ?? 0))
app.use((error, _request, response, _next) => response.status(503).end(error.message))
const server = app.listen(0, '127.0.0.1')
// Otherwise a blocked instance would end connections on which a request is waiting.
server.keepAliveTimeout = 0
await once(server, 'listening')

let renderTimer
/** Calculates for 9 ms of every 10, as rendering on the server does. */
function render() {
  const end = performance.now() + 9
  while (performance.now() < end);
  renderTimer = setTimeout(render, 1)
}

process.on('SIGINT', () => {})
process.on('disconnect', () => process.kill(process.pid, 'SIGKILL'))
process.on('message', ({ method, args }) => {
  clearTimeout(renderTimer)
  if (method === 'render') render()
  // It waits without calculating, as if the instance had a CPU of its own.
  if (method === 'block') Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, args[0])
  const { role, term } = status()
  const rssBytes = process.memoryUsage.rss()
  process.send({ result: { port: server.address().port, isLeader: role === 'leader', term, rssBytes } })
})

async function openOwnStore({ root, options }) {
  const require = createRequire(`${root}/package.json`)
  const { SessionStore } = require('stretto/express-session')
  const store = await require('stretto/node').startStore(options)
  await store.db.cluster.members({ timeout: '1m' })
  return { sessions: new SessionStore(store.db), status: () => store.status() }
}

/** Makes the calls that session stores for Redis make: GET, SET with a ttl, and EXPIRE for an unchanged session. */
async function openRedis({ port }) {
  const { Redis } = await import('ioredis')
  const client = new Redis(port, '127.0.0.1').on('error', () => {})
  const store = Object.assign(new session.Store(), {
    get: callbackify(async id => JSON.parse(await client.get(id))),
    set: callbackify((id, data) => client.set(id, JSON.stringify(data), 'EX', 3_600)),
    touch: callbackify(id => client.expire(id, 3_600)),
    destroy: callbackify(id => client.del(id))
  })
  return { sessions: store, status: () => ({ role: 'none', term: 0 }) }
}
