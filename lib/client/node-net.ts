// What a client has in Node: its network, and its host and process.

import { hostname } from 'node:os'
import type { ClientNet } from '../network/net.ts'
import { proofSubprotocol, provingNet, type SecretTerms } from '../network/secret-proof.ts'
import { WsNet, type WsNetOptions } from '../network/ws-net.ts'
import { clientKeepAlive, clientResponseBytesMax, clientSubprotocol } from '../protocol/client.ts'
import { traceCall } from './call-tracing.ts'
import type { ClientPlace } from './session-client.ts'

/** The network on which a client dials nodes. With `terms`, it proves the peer secret to them. */
export function createClientNet(
  dialling: Pick<WsNetOptions, 'env' | 'guard' | 'scheme' | 'tls'>,
  terms: SecretTerms | null
): ClientNet {
  const protocol = { messageBytesMax: clientResponseBytesMax, subprotocol: clientSubprotocol, ...clientKeepAlive }
  if (terms === null) return new WsNet({ ...protocol, ...dialling })
  return provingNet(
    dialling.env,
    new WsNet({ ...protocol, preferredSubprotocol: proofSubprotocol, ...dialling }),
    terms
  )
}

/** Where this process runs, for those that wait for its locks and those that trace its calls. */
export function thisProcess(): ClientPlace {
  const { pid } = process
  try {
    return { host: hostname(), pid, observe: traceCall }
  } catch {
    // Not every runtime may read it.
    return { pid, observe: traceCall }
  }
}
