// A store that stops after an HTTP/2 server completes its requests and leaves none of its connections open.
import { EventEmitter, once } from 'node:events'
import type { Server as HttpServer, IncomingMessage } from 'node:http'
import { type ClientHttp2Session, connect, createSecureServer, createServer, type ServerHttp2Stream } from 'node:http2'
import { Agent, get } from 'node:https'
import { type AddressInfo, createConnection, type Server } from 'node:net'
import { text } from 'node:stream/consumers'
import { t } from 'tap'
import { startStore } from '../../lib/embedded/embed.ts'
import { endServer } from '../../lib/embedded/end-server.ts'
import { awaited } from '../helpers/time/awaited.ts'
import { TestAuthority } from '../helpers/tls/certificates.ts'

async function listen(server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return (server.address() as AddressInfo).port
}

const ask = (session: ClientHttp2Session): Promise<string> => text(session.request())

t.test('the requests of a session can use the store until they are answered, and its client is sent away', async t => {
  const store = await startStore({ id: 'n1', listen: '127.0.0.1:0', dataDir: t.testdir({}), ballast: '0' })
  const server = createServer()
  const events: string[] = []
  server.on('close', () => events.push('close'))
  const port = await listen(server)
  const session = connect(`http://127.0.0.1:${port}`).once('goaway', () => events.push('goaway'))
  const answers = [ask(session)]
  const [before] = (await once(server, 'stream')) as [ServerHttp2Stream]
  const stopped = store.stop({ after: server })
  answers.push(ask(session))
  const [after] = (await once(server, 'stream')) as [ServerHttp2Stream]
  t.equal(server.listenerCount('request'), 0, 'the application still answers all streams itself')
  await t.rejects(once(createConnection(port, '127.0.0.1'), 'connect'), { code: 'ECONNREFUSED' })
  await store.db.put('key', 'value')
  for (const stream of [before, after]) {
    stream.respond()
    stream.end('answer')
  }
  t.same(await Promise.all(answers), ['answer', 'answer'])
  await stopped
  t.same(events, ['goaway', 'close'])
})

t.test('a second stop waits for the request in flight, like the first', async t => {
  const store = await startStore({ id: 'n1', listen: '127.0.0.1:0', dataDir: t.testdir({}), ballast: '0' })
  const server = createServer()
  const session = connect(`http://127.0.0.1:${await listen(server)}`)
  const answer = ask(session)
  const [stream] = (await once(server, 'stream')) as [ServerHttp2Stream]
  const stops = [store.stop({ after: server }), store.stop({ after: server })]
  await store.db.put('key', 'value')
  stream.respond()
  stream.end('answer')
  t.equal(await answer, 'answer')
  session.close()
  await Promise.all(stops)
})

t.test('a server is closed once while it ends, and again when it has listened again', async t => {
  // Bun's HTTP server is no `net.Server`, and its second `close` does not wait for the requests.
  const callbacks: (() => void)[] = []
  const server = Object.assign(new EventEmitter(), {
    close: (callback: () => void) => callbacks.push(callback),
    closeIdleConnections: () => {},
    closeAllConnections: () => {}
  }) as unknown as HttpServer
  for (const closes of [1, 2]) {
    const ends = [endServer(server), endServer(server)]
    t.equal(callbacks.length, closes)
    callbacks.at(-1)!()
    await Promise.all(ends)
  }
})

t.test('a server for both versions of HTTP ends each kind of connection, and none of another server', async t => {
  const warnings = t.capture(process, 'emitWarning')
  const { ca, cert, key } = await (await TestAuthority.create()).node('n1')
  const server = createSecureServer({ cert, key, allowHTTP1: true }, (_, response) => response.end('answer'))
  const other = createServer((_, response) => response.end('other'))
  const port = await listen(server)
  const origin = `https://127.0.0.1:${port}`
  const unused = createConnection(port, '127.0.0.1')
  const [busy, idle] = [connect(origin, { ca }), connect(origin, { ca })]
  const foreign = connect(`http://127.0.0.1:${await listen(other)}`)
  t.teardown(() => foreign.close(() => other.close()))
  const agent = new Agent({ ca, keepAlive: true, maxSockets: 1 })
  const askWithHttp1 = async (): Promise<readonly [connection: string | undefined, body: string]> => {
    const [response] = (await once(get(origin, { agent }), 'response')) as [IncomingMessage]
    return [response.headers.connection, await text(response)]
  }
  await Promise.all([busy, idle, foreign].map(ask))
  t.same(await askWithHttp1(), ['keep-alive', 'answer'])
  const closed = Promise.all([server, busy, idle, unused].map(each => once(each, 'close')))
  const ended = endServer(server)
  t.same(await Promise.all([askWithHttp1(), ask(busy)]), [['close', 'answer'], 'answer'])
  await ended
  await awaited('the end of all connections', closed)
  t.equal(await ask(foreign), 'other')
  t.same(warnings(), [], 'HTTP/2 forbids the header Connection')
})
