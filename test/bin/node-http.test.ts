// Requests to nodes that were named without a scheme.
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { t } from 'tap'
import { NodeHttp } from '../../bin/support/cluster/node-http.ts'

t.test('a node away from loopback that speaks no TLS is asked without it, unless a secret would be sent', async t => {
  const server = createServer((_, response) => response.end('{"id":"n1"}'))
  await new Promise<void>(resolve => server.listen(0, '127.0.0.1', resolve))
  t.teardown(() => server.close())
  // This address of the same machine does not count as loopback.
  const endpoint = `0.0.0.0:${(server.address() as AddressInfo).port}`
  const ask = (endpoints: string, login = {}) => new NodeHttp({ endpoints }, login).getJson(endpoint, '/status', 5_000)
  t.same(await ask(endpoint), { id: 'n1' })
  await t.rejects(ask(`wss://${endpoint}`), { message: /speaks plaintext: write ws:/ })
  await t.rejects(ask(endpoint, { token: 'secret' }), { message: /speaks plaintext: write ws:/ })
})
