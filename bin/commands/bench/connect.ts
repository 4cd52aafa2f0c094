// Connects a process of `stretto bench` to a cluster. The command passes its TLS options and login in the environment.
import type { Client } from '../../../lib/client/client.ts'
import { connectInNode } from '../../../lib/client/nodejs/node-connect.ts'
import { inheritedLogin } from '../../support/options/login-options.ts'
import { clientTlsOf, tlsOptionsIn } from '../../support/options/tls-options.ts'

const connect = connectInNode({ verifiesNode: false, warn: () => {} })

export function connectTo(endpoints: readonly string[]): Client<Uint8Array> {
  // A cluster that the benchmark has started itself has no TLS.
  const tls = endpoints[0]?.startsWith('wss://') === true ? clientTlsOf(tlsOptionsIn(process.env)) : undefined
  return connect(endpoints, { valueEncoding: 'bytes', tls, ...inheritedLogin() })
}
