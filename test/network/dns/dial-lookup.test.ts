// Real sockets whose host names get late answers, or none.
import { once } from 'node:events'
import http from 'node:http'
import type { AddressInfo } from 'node:net'
import { type Test, t } from 'tap'
import { Client } from '../../../lib/client/kv-client.ts'
import { HostResolver, type LookUp } from '../../../lib/network/dns/host-resolver.ts'
import { clientDialling } from '../../../lib/network/tls/dial.ts'
import { serveTls } from '../../../lib/network/tls/port.ts'
import { WsNet } from '../../../lib/network/ws-net.ts'
import { LinkRecorder, listen } from '../../helpers/suites/net.ts'
import { until } from '../../helpers/time/awaited.ts'
import { realEnv } from '../../helpers/time/real-time.ts'
import { VirtualTime } from '../../helpers/time/virtual-time.ts'
import { TestAuthority } from '../../helpers/tls/certificates.ts'

const authority = await TestAuthority.create()
const credentials = await authority.node('n1', { hosts: ['db.test', '127.0.0.1'] })
const options = { messageBytesMax: 1000, subprotocol: 'test' }
const loopback = [{ address: '127.0.0.1', family: 4 }]

/** The dialling side runs in virtual time, and the test answers its look-ups. */
async function setUp(t: Test) {
  const server = http.createServer()
  serveTls(server, credentials)
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const listener = await listen(new WsNet({ ...options, env: realEnv, server }), 'here/v1', () => new LinkRecorder())
  t.teardown(() => listener.close(() => server.close()))
  const { port } = server.address() as AddressInfo
  const time = new VirtualTime()
  const env = time.env('dialler')
  const lookups: Parameters<LookUp>[1][] = []
  const resolver = new HostResolver(env, (_, done) => void lookups.push(done))
  const net = new WsNet({ ...options, env, resolver, tls: clientDialling({ ca: authority.ca }) })
  const dial = async (name: string, meanwhile: () => void): Promise<LinkRecorder> => {
    const recorder = new LinkRecorder()
    net.dial(`wss://${name}:${port}/v1`, recorder)
    meanwhile()
    await until('the end of the dial', () => recorder.opened + recorder.ends.length > 0)
    return recorder
  }
  return { server, port, time, env, net, lookups, dial }
}

t.test('the last known address is dialled, and its certificate must have the name', async t => {
  const { time, lookups, dial } = await setUp(t)
  for (const name of ['other.test', 'db.test']) {
    const { ends } = await dial(name, () => time.run(5_000))
    t.equal(ends[0]!.reason, `no answer to the dial within 5000 ms; the DNS look-up of ${name} has no answer yet`)
    lookups.pop()!(null, loopback)
  }
  time.run(60_000)
  const accepted = await dial('db.test', () => time.run(100))
  t.equal(accepted.opened, 1)
  lookups.pop()!(null, [{ address: '::1', family: 6 }])
  t.strictSame(accepted.ends, [], 'an open link stays when the address changes')
  const { ends } = await dial('other.test', () => time.run(100))
  t.match(ends[0]!.reason, /issued for another name.*DNS/)
  t.equal(ends[0]!.fault, undefined, 'the current address may have the right certificate')
})

t.test('a late answer ends a dial only if it has another address', async t => {
  const { time, lookups, dial } = await setUp(t)
  await dial('db.test', () => lookups.pop()!(null, loopback))
  const answerLate = (addresses: typeof loopback) => () => {
    time.run(100)
    lookups.pop()!(null, addresses)
  }
  t.equal((await dial('db.test', answerLate(loopback))).opened, 1)
  const { ends } = await dial('db.test', answerLate([{ address: '::1', family: 6 }]))
  t.equal(ends[0]!.reason, 'the address of db.test has changed in DNS')
})

t.test('a closed port counts only at an address that DNS confirms', async t => {
  const { server, lookups, dial } = await setUp(t)
  server.close()
  const fail = (code: string) => () => lookups.pop()!(Object.assign(new Error('getaddrinfo'), { code }), [])
  t.equal((await dial('db.test', () => lookups.pop()!(null, loopback))).ends[0]!.isPortClosed, true)
  const [outdated] = (await dial('db.test', fail('EAI_AGAIN'))).ends
  t.match(outdated!.reason, /ECONNREFUSED.*; the DNS look-up of db.test failed with EAI_AGAIN, so its last known/)
  t.equal(outdated!.isPortClosed, undefined)
  const [missing] = (await dial('gone.test', fail('ENOTFOUND'))).ends
  t.equal(missing!.reason, 'the DNS look-up of gone.test failed with ENOTFOUND')
})

t.test('the error of a call names DNS, whichever time limit has passed', async t => {
  const { port, time, env, net, lookups } = await setUp(t)
  const db = new Client({ env, net }, [`db.test:${port}`])
  for (const timeout of [1_000, 3_000, 5_000]) {
    const call = db.put('k', 'v', { timeout })
    time.run(timeout + 100)
    await t.rejects(call, { code: 'TIMED_OUT', message: /the DNS look-up of db.test has no answer yet/ })
  }
  t.equal(lookups.length, 1)
  void db.close()
  time.run(1)
})
