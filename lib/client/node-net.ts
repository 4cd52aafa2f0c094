// What a client has in Node: its network, with the TLS options of the client, and its host and process.

import { hostname } from 'node:os'
import type { Env } from '../base/env.ts'
import type { ClientNet } from '../network/net.ts'
import { proofSubprotocol, provingNet, type SecretTerms } from '../network/secret-proof.ts'
import type { ClientTls } from '../network/tls/client-tls.ts'
import { clientDialOptions } from '../network/tls/dial.ts'
import { WsNet, type WsNetOptions } from '../network/ws-net.ts'
import { clientKeepAlive, clientResponseBytesMax, clientSubprotocol } from '../protocol/client.ts'
import { traceCall } from './call-tracing.ts'
import type { ClientPlace } from './session-client.ts'

export function createNet(
  env: Env,
  tls: ClientTls | undefined,
  endpoints: readonly string[],
  terms: SecretTerms | null = null
): ClientNet {
  if (tls === undefined) return createClientNet({ env }, terms)
  const options = clientDialOptions(tls, hostsOf(endpoints))
  return createClientNet({ env, tls: () => options }, terms)
}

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

/** Invalid endpoints have none: the client refuses them. */
function hostsOf(endpoints: readonly string[]): string[] {
  return Array.isArray(endpoints) ? endpoints.flatMap(text => /^(?:wss?:\/\/)?([^/:]+):/.exec(text)?.[1] ?? []) : []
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
