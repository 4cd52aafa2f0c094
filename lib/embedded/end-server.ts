// Closes the HTTP server of an application without losing a request, for `stop({ after })`.

import type { IncomingMessage, Server, ServerResponse } from 'node:http'
import type { Http2SecureServer, Http2Server, Http2Stream } from 'node:http2'
import { Server as Listener, Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'

/**
 * How long a stopping HTTP server keeps idle connections open. Busy clients send another request within this time, get
 * `Connection: close` or `GOAWAY` with the answer, and so leave without an error.
 */
const noticeMs = 1_000

/**
 * After this time, the remaining connections of the HTTP server are closed. Node would wait indefinitely for one that
 * sends no request, such as a connection that a browser has opened in advance.
 */
const closeMsMax = 5_000

/** A second signal calls `stop` again. That call must wait too, but Bun calls back a second `close` immediately. */
const endings = new WeakMap<object, Promise<void>>()

/**
 * Stops accepting connections, and resolves when all requests are answered and no connection is left, or after
 * `closeMsMax`. `server.close` alone is not enough: it immediately ends idle connections, on which a request may be
 * arriving, and never ends busy ones.
 */
export function endServer(server: Server | Http2Server | Http2SecureServer): Promise<void> {
  const ending = endings.get(server) ?? closeServer(server).finally(() => endings.delete(server))
  endings.set(server, ending)
  return ending
}

async function closeServer(server: Server | Http2Server | Http2SecureServer): Promise<void> {
  askClientsToLeave(server)
  const control = new AbortController()
  const closed = new Promise<void>(resolve => {
    // The `close` of `net.Server` only stops listening, whereas that of the HTTP server also ends idle connections.
    // Bun's HTTP server is no `net.Server`, so there its own method has to do.
    const ended = (): void => {
      control.abort()
      resolve()
    }
    if ((server as object) instanceof Listener) Listener.prototype.close.call(server, ended)
    else server.close(ended)
  })
  const later = (ms: number): Promise<void> => sleep(ms, undefined, { signal: control.signal }).catch(() => {})
  const isHttp1 = 'closeAllConnections' in server
  await later(noticeMs)
  if (isHttp1) server.closeIdleConnections()
  // Newer versions of Node end the idle sessions in `close`. A server that has ended would emit its event again.
  else if (!control.signal.aborted) server.close()
  await later(closeMsMax - noticeMs)
  if (isHttp1) server.closeAllConnections()
  else destroySocketsOf(server)
  // `closeAllConnections` leaves WebSockets open, so `closed` may never resolve. The application has to end those.
  await Promise.race([closed, sleep(0)])
}

/** Makes the next request of each connection its last one. With `allowHTTP1`, a server gets both versions of HTTP. */
function askClientsToLeave(server: Listener): void {
  server.on('stream', (stream: Http2Stream) => stream.session?.close())
  // The first listener for requests would make an HTTP/2 server answer some streams itself.
  if (server.listenerCount('request') === 0) return
  server.prependListener('request', (request: IncomingMessage, response: ServerResponse) => {
    if (request.httpVersionMajor === 1) response.setHeader('connection', 'close')
  })
}

/**
 * An HTTP/2 server has no call that lists or ends its connections, and one that stayed open would keep the process
 * alive. So they are looked up among the handles of the process, if the runtime lists these.
 */
function destroySocketsOf(server: Listener): void {
  const { _getActiveHandles: listHandles } = process as { readonly _getActiveHandles?: () => readonly unknown[] }
  for (const handle of listHandles?.() ?? []) {
    if (handle instanceof Socket && 'server' in handle && handle.server === server) handle.destroy()
  }
}
