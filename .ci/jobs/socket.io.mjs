// The adapter in Socket.IO, which comes from the registry: instances of an application, each with a node of the cluster, and clients that move between them.
// `SOCKET_IO=4.8.1` selects another release.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { createRequire } from 'node:module'
import { join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { freePort, UserDirectory } from '../support/user-directory.mjs'

const release = process.env.SOCKET_IO ?? 4
const user = new UserDirectory(`socket.io@${release}`, `socket.io-client@${release}`)
const until = async (event, look) => {
  for (const end = performance.now() + 60_000; !(await look()); await sleep(10)) {
    if (performance.now() > end) throw new Error(`waited in vain for ${event}`)
  }
}

async function startInstance(db, { Server, createAdapter }) {
  const http = createServer().listen(0, '127.0.0.1')
  await once(http, 'listening')
  const io = new Server(http, { connectionStateRecovery: {} })
  io.adapter(await createAdapter(db, { heartbeatInterval: 500, heartbeatTimeout: 2_000 }))
  return { io, url: `http://127.0.0.1:${http.address().port}` }
}

/** A client that notes what it gets. */
async function connect(ioc, { url }, room, io) {
  const client = ioc(url, { reconnectionDelay: 20, reconnectionDelayMax: 20, forceNew: true })
  await once(client, 'connect')
  const received = []
  // Socket.IO adds the offset.
  client.on('news', (value, offset, ...others) => received.push(others.length === 0 ? value : { value, offset, others }))
  io.in(client.id).socketsJoin(room)
  await until('the room', async () => (await io.in(room).fetchSockets()).some(({ id }) => id === client.id))
  return { client, received }
}

const program = `import { Server } from 'socket.io'; import { connect } from 'stretto'; import { createAdapter } from 'stretto/socket.io'
  new Server().adapter(await createAdapter(connect(['127.0.0.1:7001'])))`
user.write('typed.mts', program)
user.run(process.execPath, [resolve('node_modules/typescript/bin/tsc'), '--noEmit', '--strict', '--skipLibCheck', '--module', 'nodenext', 'typed.mts'])

const load = createRequire(join(user.path, 'main.js'))
const packages = { ...load('socket.io'), ...load('stretto/socket.io') }
const { io: ioc } = load('socket.io-client')
const { startStore } = load('stretto/node')
const cluster = Object.fromEntries(
  await Promise.all(['n1', 'n2', 'n3'].map(async id => [id, `127.0.0.1:${await freePort()}`]))
)
const stores = await Promise.all(
  Object.keys(cluster).map(id => startStore({ id, cluster, dataDir: join(user.path, id), ballast: '0' }))
)
const [a, b, c] = await Promise.all(stores.map(({ db }) => startInstance(db, packages)))

const ada = await connect(ioc, a, 'readers', b.io)
const bob = await connect(ioc, b, 'readers', c.io)
const eve = await connect(ioc, c, 'others', a.io)
c.io.to('readers').emit('news', { bytes: Buffer.from([1, 2]) })
await until('the news', () => ada.received.length === 1 && bob.received.length === 1)
assert.deepEqual(ada.received, [{ bytes: Buffer.from([1, 2]) }])
assert.deepEqual(eve.received, [])
console.log('rooms reach over all instances')

for (const socket of a.io.sockets.sockets.values()) socket.data = { name: 'Ada', greet() {} }
const found = await b.io.in('readers').fetchSockets()
assert.deepEqual(found.map(({ data }) => data.name ?? null).toSorted(), ['Ada', null])
console.log('fetchSockets finds the sockets of all instances, also with data that cannot be copied')

/** Ends the connection of a client, sends it something, and lets it connect to another instance. */
const move = async ({ client, received }, to, news) => {
  const { id } = client
  const gone = once(client, 'disconnect')
  client.io.uri = 'http://127.0.0.1:1'
  client.io.engine.close()
  await gone
  await until('the stored session', async () => (await stores[0].db.sub('socket.io/sessions/', 'bytes').get(client._pid)) !== null)
  for (const value of news) b.io.to('readers').emit('news', value)
  b.io.to('others').emit('news', 'for others')
  client.io.uri = to.url
  await once(client, 'connect')
  assert.equal(client.recovered, true)
  assert.equal(client.id, id)
  await until('the missed news', () => received.at(-1) === news.at(-1))
}
await move(ada, c, [1, 2, 3])
b.io.to('readers').emit('news', 4)
await until('the next news', () => ada.received.at(-1) === 4)
assert.deepEqual(ada.received.slice(1), [1, 2, 3, 4])
console.log('a client that connects to another instance gets what it has missed, once')

const late = await startInstance(stores[0].db, packages)
await move(ada, late, [5, 6])
assert.deepEqual(ada.received.slice(1), [1, 2, 3, 4, 5, 6])
console.log('the same holds for an instance that has just started')

for (const rate of [100, 300]) {
  const delays = []
  ada.client.on('timed', sentAt => delays.push(performance.now() - sentAt))
  const [begun, seconds] = [performance.now(), 3]
  for (let sent = 0; sent < rate * seconds; await sleep(1)) {
    const due = Math.min(rate * seconds, ((performance.now() - begun) / 1_000) * rate)
    for (; sent < due; sent++) b.io.to('readers').emit('timed', performance.now(), 'x'.repeat(200))
  }
  await until('the last message', () => delays.length === rate * seconds)
  ada.client.off('timed')
  const [median, late] = [0.5, 0.99].map(share => Math.round(delays.toSorted((x, y) => x - y)[Math.floor(share * delays.length)]))
  console.log(`${rate} messages a second reach another instance after ${median} ms, 99 % of them within ${late} ms`)
}

await a.io.close()
await until('the end of an instance', async () => (await b.io.fetchSockets()).length === 3)
for (const { client } of [ada, bob, eve]) client.close()
for (const { io } of [b, c, late]) await io.close()
for (const store of stores) await store.stop()
