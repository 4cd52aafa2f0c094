// etcd's API with JSON over WebSockets: each message is a request, and each response is a message.
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import type { Duplex } from 'node:stream'
import { TLSSocket } from 'node:tls'
import { timeoutMsDefault } from '../default-timeout.ts'
import type { Router } from '../endpoint.ts'
import { callAt, errorOf } from './json-gateway.ts'
import { callOfPath } from './json-paths.ts'

/** A client that can set no headers offers this protocol and, as another one, its token. */
export const loginProtocol = 'Bearer'

export const webSocketPaths: readonly string[] = [...callOfPath.keys()].map(path => `/v3/${path}`)

/** Serves a call on a WebSocket. `texts` is a stream of whole messages, and `left` aborts when the client has left. */
export async function serveWebSocket(
  router: Router,
  { headers, socket, url = '' }: IncomingMessage,
  texts: Duplex,
  left: AbortSignal
): Promise<void> {
  const send = (text: string): Promise<void> => new Promise(resolve => texts.write(text, () => resolve()))
  let isStream = false
  try {
    const endpoint = await router.find(callAt(url), { headers: withLogin(headers), socket })
    const context = { timeout: timeoutMsDefault, signal: left, isSecure: socket instanceof TLSSocket }
    isStream = endpoint.isStream
    if (endpoint.isStream)
      await endpoint.json(messagesOf(texts), text => send(`{"result":${Buffer.from(text).toString()}}`), context)
    else
      for await (const message of messagesOf(texts)) {
        await send(Buffer.concat(await endpoint.json(message, context)).toString())
        break
      }
  } catch (error) {
    if (!left.aborted) {
      router.onFailed?.(error)
      await send(JSON.stringify(errorOf(error, isStream).body))
    }
  }
  texts.end()
}

async function* messagesOf(texts: Duplex): AsyncGenerator<Uint8Array> {
  for await (const text of texts.iterator({ destroyOnReturn: false }) as AsyncIterable<string>) yield Buffer.from(text)
}

function withLogin(headers: IncomingHttpHeaders): IncomingHttpHeaders {
  const [protocol, token] = (headers['sec-websocket-protocol'] ?? '').split(/ *, */)
  return protocol === loginProtocol && token !== undefined ? { ...headers, authorization: token } : headers
}
