// The address at which the console connects to its node.
import { t } from 'tap'
import { parseEndpoint } from '../../../lib/client/connection/endpoints.ts'
import { endpointOf } from '../../../lib/console/session/node-endpoint.ts'

t.test('the console connects to the port of its page, also if the address names none', t => {
  const endpoints = {
    'http://127.0.0.1:7001/#/keys': 'ws://127.0.0.1:7001',
    'http://[::1]:7001/': 'ws://[::1]:7001',
    'http://store.example/': 'ws://store.example:80',
    'https://store.example/': 'wss://store.example:443',
    'https://store.example:8443/': 'wss://store.example:8443'
  }
  for (const [page, endpoint] of Object.entries(endpoints)) {
    t.equal(endpointOf(new URL(page)), endpoint)
    t.match(parseEndpoint(endpoint), { text: endpoint.replace(/^wss?:\/\//, '') }, 'the client accepts it')
  }
  t.end()
})
