// TLS on the port of an HTTP server: links pass the suite for networks, and clients with the wrong protocol get an
// explanation.
import { once } from 'node:events'
import http from 'node:http'
import https from 'node:https'
import { type AddressInfo, connect, createServer } from 'node:net'
import { type Test, t } from 'tap'
import { createGuard } from '../../../lib/base/process/guard.ts'
import type { Closed, Link } from '../../../lib/network/net.ts'
import { clientDialling, nodeDialOptions } from '../../../lib/network/tls/dial.ts'
import type { TlsFiles } from '../../../lib/network/tls/files.ts'
import { peekStart, serveTls } from '../../../lib/network/tls/port.ts'
import { WsNet, type WsNetOptions } from '../../../lib/network/ws-net.ts'
import { TcpProxy } from '../../helpers/node/tcp-proxy.ts'
import { LinkRecorder, listen, netSuite } from '../../helpers/suites/net.ts'
import { eventually, realEnv } from '../../helpers/time/real-time.ts'
import { TestAuthority, validity } from '../../helpers/tls/certificates.ts'

const options = {
  env: realEnv,
  messageBytesMax: 2_000_000,
  subprotocol: 'test',
  pingMs: 50,
  silenceMs: 200
} satisfies WsNetOptions
const authority = await TestAuthority.create()
const stranger = await TestAuthority.create()
const n1 = await authority.node('n1')

interface Port {
  readonly address: string
  readonly links: Link[]
  setCredentials(credentials: TlsFiles): void
}

/** A server with TLS that accepts links at /peer and answers plain requests with 200. */
async function serve(t: Test, { plaintext = false, credentials = n1 } = {}): Promise<Port> {
  const server = http.createServer((_, response) => response.end('served'))
  const port = serveTls(server, credentials, { plaintext })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  const links: Link[] = []
  const listener = await listen(new WsNet({ ...options, server }), 'here/peer', link => {
    links.push(link)
    return new LinkRecorder()
  })
  t.teardown(() => {
    listener.close(() => {})
    server.closeAllConnections()
    server.close()
  })
  const { port: number } = server.address() as AddressInfo
  return { address: `127.0.0.1:${number}`, links, setCredentials: changed => port.setCredentials(changed) }
}

async function closedReason(net: WsNet, address: string): Promise<Closed> {
  const recorder = new LinkRecorder()
  net.dial(address, recorder)
  await eventually(() => recorder.ends.length === 1)
  return recorder.ends[0]!
}

netSuite(t, 'WsNet with TLS', async () => {
  const server = http.createServer()
  serveTls(server, n1)
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  const proxy = new TcpProxy(() => port)
  await proxy.listen()
  const dialOptions = nodeDialOptions(n1)
  return {
    listening: new WsNet({ ...options, server }),
    dialling: new WsNet({ ...options, scheme: 'wss', tls: () => dialOptions }),
    listenAt: 'here/peer',
    dialAt: listening => (listening === 1 ? '127.0.0.1:1/peer' : `127.0.0.1:${proxy.port}/peer`),
    freeze: () => proxy.freeze(),
    thaw: () => proxy.thaw(),
    until: eventually,
    end: async () => {
      await proxy.close()
      server.closeAllConnections()
      server.close()
    }
  }
})

t.test('each side reads the identity of the other one from its certificate', async t => {
  const { address, links } = await serve(t)
  const alice = await authority.client('alice')
  const cases = [
    [nodeDialOptions(n1), { commonName: 'n1', node: 'n1' }],
    [clientDialling(alice)(), { commonName: 'alice', node: null }],
    [clientDialling({ ca: authority.ca })(), null]
  ] as const
  for (const [tls, identity] of cases) {
    const recorder = new LinkRecorder()
    const link = new WsNet({ ...options, tls: () => tls }).dial(`wss://${address}/peer`, recorder)
    t.ok(await eventually(() => recorder.opened === 1))
    t.same(link.certificate, { commonName: 'n1', node: 'n1' })
    t.same(links.at(-1)!.certificate, identity)
    link.close()
  }
})

t.test('a client with the wrong protocol gets an error that names the right one', async t => {
  const { address } = await serve(t)
  const plaintext = await closedReason(new WsNet(options), `${address}/peer`)
  t.same(plaintext, { by: 'them', reason: `${address} speaks TLS: write wss://${address}`, fault: 'speaks-tls' })
  const response = await fetch(`http://${address}/status`)
  t.equal(response.status, 426)
  t.match(await response.text(), /this port speaks TLS: write https:/)
  t.equal(response.headers.get('upgrade'), 'TLS/1.2, HTTP/1.1')
  t.match(response.headers.get('connection'), /upgrade/, 'intermediaries keep the header to themselves')

  const without = http.createServer()
  without.listen(0, '127.0.0.1')
  await once(without, 'listening')
  t.teardown(() => without.close())
  const other = `127.0.0.1:${(without.address() as AddressInfo).port}`
  const secure = await closedReason(new WsNet(options), `wss://${other}/peer`)
  t.equal(secure.reason, `${other} speaks plaintext: write ws://${other}, or start its nodes with --tls-cert`)
  t.equal(secure.fault, 'speaks-plaintext')
})

t.test('a refused certificate is reported with the reason, on both sides', async t => {
  const faults = [
    [
      await authority.node('n1', validity(-2, -1)),
      /^the certificate of 127.0.0.1:\d+, or that of its CA, has expired$/
    ],
    [await authority.node('n1', validity(1, 2)), /^the certificate of .* is not valid yet: compare the clocks/],
    [await stranger.node('n1'), /^the certificate of .* was issued by another CA: add that CA to .*--tls-ca.*\)$/],
    [
      await authority.node('n1', { hosts: ['10.0.0.1'] }),
      /^the certificate of .* was issued for another name: .*10\.0\.0\.1/
    ]
  ] as const
  for (const [credentials, text] of faults) {
    const { address } = await serve(t, { credentials })
    const net = new WsNet({ ...options, tls: () => clientDialling({ ca: authority.ca })() })
    const { reason, fault } = await closedReason(net, `wss://${address}/peer`)
    t.match(reason, text)
    t.equal(fault, 'refused')
  }
  const { address } = await serve(t)
  const clients = [
    [
      await authority.client('alice', validity(-2, -1)),
      /refuses the connection: the certificate of the client has expired$/
    ],
    [
      await stranger.client('alice'),
      /refuses the connection: the certificate of the client was issued by another CA, or lacks its/
    ],
    [await authority.withOtherKeyId().client('alice'), /client names a wrong key id .*stretto certs --renew/]
  ] as const
  for (const [{ cert, key }, text] of clients) {
    const net = new WsNet({ ...options, tls: () => clientDialling({ ca: authority.ca, cert, key })() })
    const { reason, fault } = await closedReason(net, `wss://${address}/peer`)
    t.match(reason, text)
    t.equal(fault, 'refused')
  }
})

t.test('during a rolling change both protocols are served, and a node dials with that of the other side', async t => {
  const { address, links } = await serve(t, { plaintext: true })
  t.equal(await (await fetch(`http://${address}/status`)).text(), 'served')
  const recorder = new LinkRecorder()
  new WsNet(options).dial(`${address}/peer`, recorder)
  t.ok(await eventually(() => recorder.opened === 1))
  t.equal(links.at(-1)!.certificate, undefined)

  const server = http.createServer()
  const old = await listen(new WsNet(options), '127.0.0.1:0/peer', () => new LinkRecorder())
  t.teardown(() => {
    server.close()
    old.close(() => {})
  })
  const tls = nodeDialOptions(n1)
  const net = new WsNet({ ...options, scheme: 'either', tls: () => tls })
  const first = await closedReason(net, `127.0.0.1:${old.port}/peer`)
  t.match(first, { reason: /speaks plaintext/, fault: undefined })
  for (const at of [`127.0.0.1:${old.port}/peer`, `${address}/peer`]) {
    const next = new LinkRecorder()
    net.dial(at, next)
    t.ok(await eventually(() => next.opened === 1), at)
  }
  t.same(links.at(-1)!.certificate, { commonName: 'n1', node: 'n1' })
})

t.test('new credentials apply to new connections, and open ones stay', async t => {
  const port = await serve(t)
  const net = new WsNet({ ...options, tls: () => clientDialling({ ca: authority.ca })() })
  const before = new LinkRecorder()
  net.dial(`wss://${port.address}/peer`, before)
  t.ok(await eventually(() => before.opened === 1))
  port.setCredentials(await stranger.node('n1'))
  t.match(await closedReason(net, `wss://${port.address}/peer`), { reason: /issued by another CA/ })
  t.equal(before.ends.length, 0)
})

t.test('the start of a connection can be looked at twice, also where all of it has arrived', async t => {
  const server = createServer()
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1')
  client.end('hello')
  const [socket] = await once(server, 'connection')
  t.teardown(() => {
    client.destroy()
    server.close()
  })
  const nested = new Promise(resolve => peekStart(socket, 1, () => peekStart(socket, 3, resolve)))
  t.equal(String(await nested), 'hel')
  t.equal(Buffer.concat(await socket.toArray()).toString(), 'hello')
})

t.test('an error in the handling of a connection ends that one alone', async t => {
  const server = http.createServer()
  const error = new Error('planted')
  server.on('connection', () => {
    throw error
  })
  const faults: Error[] = []
  const guard = createGuard(fault => faults.push(fault))
  serveTls(server, n1, { plaintext: true, guard })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.teardown(() => server.close())
  const { port } = server.address() as AddressInfo
  for (const scheme of ['https', 'http', 'https']) {
    const get = scheme === 'https' ? https.get : http.get
    const request = get(`${scheme}://127.0.0.1:${port}/`, { ca: authority.ca, agent: false })
    await once(request, 'close').catch(() => {})
  }
  t.strictSame(faults, [error, error, error])
})

t.test('silent connections, random bytes and aborted handshakes do no harm', async t => {
  const { address } = await serve(t)
  const [host, port] = address.split(':')
  for (const bytes of ['', '\x16', '\x16\x03\x01\x00\x05hello', '\x00\x01\x02', 'GET /']) {
    const socket = connect(Number(port), host)
    socket.on('error', () => {})
    socket.resume().end(bytes)
    await once(socket, 'close')
  }
  const get = https.get(`https://${address}/`, { ca: authority.ca, agent: false })
  const [response] = (await once(get, 'response')) as [http.IncomingMessage]
  t.equal(response.statusCode, 200)
  response.destroy()
})
