// Each kind of port serves requests that offer another protocol, and survives an error in any listener.
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { once } from 'node:events'
import { type IncomingMessage, request, type Server, type ServerResponse } from 'node:http'
import { connect, type Socket } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { connect as connectTls } from 'node:tls'
import { t } from 'tap'
import { startStore } from '../../lib/embedded/embed.ts'
import { until } from '../helpers/time/awaited.ts'
import { TestAuthority } from '../helpers/tls/certificates.ts'

interface Exchange {
  readonly server: Server
  readonly socket: Socket
  readonly request: IncomingMessage
  readonly response: ServerResponse
}

const { ca, cert, key } = await (await TestAuthority.create()).node('n1')
const put = 'PUT /v1/kv/k HTTP/1.1\r\nHost: localhost\r\n'
const webSocket =
  'GET /v1 HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n' +
  `Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: ${Buffer.alloc(16).toString('base64')}\r\n`

function fail(): never {
  throw new Error('a planted bug')
}

/** Resolves with the objects that the node has for its next request. */
function nextExchange(): Promise<Exchange> {
  return new Promise(resolve => {
    const found = (exchange: unknown): void => {
      queueMicrotask(() => unsubscribe('http.server.request.start', found))
      resolve(exchange as Exchange)
    }
    subscribe('http.server.request.start', found)
  })
}

for (const hasTls of [false, true])
  for (const etcdApi of [false, true])
    t.test(`a port ${hasTls ? 'with' : 'without'} TLS and ${etcdApi ? 'with' : 'without'} etcd's API`, async t => {
      const directory = t.testdir({ ca, cert, key })
      const tls = { ca: join(directory, 'ca'), cert: join(directory, 'cert'), key: join(directory, 'key') }
      const lines: unknown[] = []
      const record = (_: object, message: unknown): void => void lines.push(message)
      const log = { info: record, warn: record, error: record }
      const options = { id: 'n1', listen: '127.0.0.1:0', ballast: '0', thread: false, etcdApi, log }
      const store = await startStore({ ...options, dataDir: join(directory, 'n1'), ...(hasTls && { tls }) })
      t.teardown(() => store.stop())
      await store.db.ready({ timeout: '30s' })
      const address = { host: '127.0.0.1', port: Number(store.address.split(':').at(-1)) }
      const dial = (): Socket => (hasTls ? connectTls({ ...address, ca }) : connect(address)).on('error', () => {})

      await t.test('an error in a listener ends only its connection', async t => {
        const begin = async () => {
          const [client, exchange] = [dial().resume(), nextExchange()]
          client.write(`${put}Content-Length: 1\r\n\r\n`)
          return { client, ...(await exchange) }
        }
        const { server, client: bystander } = await begin()
        const events = { connection: put, request: `${put}\r\n`, upgrade: `${webSocket}\r\n`, clientError: '???\r\n' }
        for (const [event, sent] of Object.entries(events)) {
          server.prependOnceListener(event, fail)
          const client = dial().resume()
          client.write(sent)
          await until(`the end of a connection after an error in ${event}`, () => client.closed)
        }
        for (const [emitter, event] of [
          ['socket', 'data'],
          ['request', 'data'],
          ['response', 'finish']
        ] as const) {
          const exchange = await begin()
          exchange[emitter].once(event, fail)
          exchange.client.write('v')
          await until(`the end of a connection after an error in its ${emitter}`, () => exchange.client.closed)
        }
        bystander.write('v')
        t.match(String(await once(bystander, 'data')), /^HTTP\/1.1 200/)
        bystander.destroy()
        t.ok(lines.includes('a planted bug'))
        t.throws(() => server.once('other', fail).emit('other'), 'an error that concerns no connection is not hidden')
      })

      await t.test('requests that offer another protocol are served, on one connection', async t => {
        const socket = dial()
        t.teardown(() => socket.destroy())
        let received = ''
        socket.on('data', bytes => (received += String(bytes)))
        const wrappers = new Set<unknown>()
        for (const upgrade of ['h2c', 'websocket'])
          for (const value of ['v', 'w'.repeat(100_000)])
            for (const body of [
              `Content-Length: ${value.length}\r\n\r\n${value}`,
              `Transfer-Encoding: chunked\r\n\r\n${value.length.toString(16)}\r\n${value}\r\n0\r\n\r\n`
            ]) {
              received = ''
              const exchange = nextExchange()
              socket.write(`${put}Connection: Upgrade\r\nUpgrade: ${upgrade}\r\n${body}`)
              await until('an answer', () => received.endsWith('}\n'))
              t.match(received, /^HTTP\/1.1 200/)
              t.ok((await store.db.get('k'))?.value === value)
              wrappers.add(Reflect.get((await exchange).socket, 'emit'))
            }
        t.equal(wrappers.size, 1, 'the connection is guarded once')
        const headers = { connection: 'Upgrade, close', upgrade: 'h2c' }
        const [response] = await once(request({ path: '/livez', headers, createConnection: dial }).end(), 'response')
        t.strictSame([response.headers.connection, await text(response)], ['close', '{"live":true}\n'])
      })

      await t.test('a WebSocket is accepted only on the socket itself', async t => {
        const hidesSocket = Number.parseInt(process.versions.node, 10) >= 26
        for (const length of [0, 5]) {
          const socket = dial()
          socket.write(`${webSocket}Content-Length: ${length}\r\n\r\n`)
          t.match(
            String(await once(socket, 'data')),
            hidesSocket && length > 0 ? /must not have a body/ : /^HTTP\/1.1 101/
          )
          socket.destroy()
        }
      })
    })
