// Ends the HTTP server of an application: requests in progress are answered first.
import type { Server } from 'node:http'
import { Server as Listener } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'

/** Clients with requests all the time leave by then: each answer says that it is the last one of its connection. */
const noticeMs = 1_000
/**
 * Node would wait for ever for a connection that sends no request, such as one that a browser has opened in advance.
 */
const closeMsMax = 5_000

/**
 * Stops accepting connections, and resolves when all requests are answered and no connection is left, or after
 * `closeMsMax`. `server.close` alone is not enough: it immediately ends idle connections, on which a request may be
 * arriving, and never ends busy ones.
 */
export async function endServer(server: Server): Promise<void> {
  server.prependListener('request', (_, response) => response.setHeader('connection', 'close'))
  const control = new AbortController()
  const closed = new Promise<void>(resolve => {
    // The HTTP server's own `close` also ends the idle connections. Bun's server is not a listener of Node.
    const ended = (): void => {
      control.abort()
      resolve()
    }
    if ((server as object) instanceof Listener) Listener.prototype.close.call(server, ended)
    else server.close(ended)
  })
  const later = (ms: number): Promise<void> => sleep(ms, undefined, { signal: control.signal }).catch(() => {})
  await later(noticeMs)
  server.closeIdleConnections()
  await later(closeMsMax - noticeMs)
  server.closeAllConnections()
  // WebSockets are not among them: the application ends those.
  await Promise.race([closed, sleep(0)])
}
