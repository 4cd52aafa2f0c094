// A client that no node accepts: each call fails at once, with one sentence that says what to do.
import { once } from 'node:events'
import http from 'node:http'
import type { AddressInfo } from 'node:net'
import { type Test, t } from 'tap'
import { connect } from '../../../lib/client/client.ts'
import type { ClientTls } from '../../../lib/network/tls/client-tls.ts'
import { serveTls } from '../../../lib/network/tls/port.ts'
import { TestAuthority, validity } from '../../helpers/tls/certificates.ts'

const authority = await TestAuthority.create()
const stranger = await TestAuthority.create()
const closedPort = '127.0.0.1:1'

async function serve(t: Test, credentials = authority.node('n1')): Promise<string> {
  const server = http.createServer()
  serveTls(server, await credentials)
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.teardown(() => {
    server.closeAllConnections()
    server.close()
  })
  return `127.0.0.1:${(server.address() as AddressInfo).port}`
}

function client(t: Test, endpoints: readonly string[], tls?: ClientTls) {
  // Longer than the test: a call that waited for its deadline would fail it.
  const db = connect(endpoints, { timeout: '10m', tls })
  t.teardown(() => void db.close())
  return db
}

t.test('every call without TLS fails with an error that names the cause', async t => {
  const address = await serve(t)
  const db = client(t, [closedPort, address])
  const calls: Readonly<Record<string, () => Promise<unknown>>> = {
    ready: () => db.ready(),
    put: () => db.put('a', 'b'),
    get: () => db.get('a'),
    count: () => db.count({ prefix: '' }),
    range: () => db.range({ prefix: '' }).next(),
    watch: () => db.watch({ prefix: '' }).next(),
    lease: () => db.lease({ ttl: '10s' }),
    members: () => db.cluster.members(),
    txn: () => db.transact(async tx => tx.get('a'))
  }
  const error = { code: 'BAD_REQUEST', message: `${address} speaks TLS: write wss://${address}`, fate: 'not-applied' }
  for (const [name, call] of Object.entries(calls)) {
    await t.rejects(async () => void (await call()), error, name)
  }
})

t.test('with the option tls, endpoints without a scheme are dialled with TLS', async t => {
  const plain = http.createServer()
  plain.listen(0, '127.0.0.1')
  await once(plain, 'listening')
  t.teardown(() => plain.close())
  const address = `127.0.0.1:${(plain.address() as AddressInfo).port}`
  const tls = { ca: authority.ca }
  await t.rejects(client(t, [address], tls).get('a'), {
    message: `${address} speaks plaintext: write ws://${address}, or start its nodes with --tls-cert`
  })
})

t.test('each certificate that is not accepted is named with its fault', async t => {
  const address = await serve(t)
  const expired = await authority.client('alice', validity(-2, -1))
  const cases: readonly (readonly [ClientTls, string, RegExp])[] = [
    [
      { ca: stranger.ca },
      address,
      /^the certificate of 127\.0\.0\.1:\d+ was issued by another CA: add that CA to .*tls\.ca/
    ],
    [{ ca: authority.ca, serverName: 'db.example.org' }, address, /was issued for another name: .*db\.example\.org/],
    [expired, address, /refuses the connection: the certificate of the client has expired$/],
    [
      { ca: authority.ca },
      await serve(t, authority.node('n1', validity(-2, -1))),
      /^the certificate of .* has expired$/
    ]
  ]
  for (const [tls, at, message] of cases) await t.rejects(client(t, [at], tls).get('a'), { message })
})

t.test('invalid certificates and keys that do not match are refused', async t => {
  const [alice, bob] = [await authority.client('alice'), await authority.client('bob')]
  const cases: readonly (readonly [ClientTls, RegExp])[] = [
    [{ ca: 'ca.crt' }, /PEM/],
    [{ ca: '' }, /^tls.ca must be text in PEM format, or the name of a file with it$/],
    [
      { cert: alice.cert, key: btoa(alice.key) },
      /^tls.key is neither PEM .*, and looks like the secret itself: write the secret to a file/
    ],
    [{ cert: alice.cert }, /^tls.cert and tls.key must be used together$/],
    [{ cert: alice.cert, key: bob.key }, /^the private key in tls.key does not belong to the certificate in tls.cert$/]
  ]
  for (const [tls, message] of cases) {
    t.throws(() => connect([closedPort], { tls }), { code: 'BAD_REQUEST', message }, String(message))
  }
})
