// Accepts the connections of an HTTP server in a runtime that does not expose their first bytes.
import type { Server } from 'node:http'
import { createServer, Server as Listener, type ServerOpts } from 'node:net'

/**
 * In Node and Deno, an HTTP server listens itself, and other code can take over its connections. Bun's server reads its
 * own connections but also serves those that it is given, so there a separate listener takes its place.
 */
export function listenOutside(server: Server, options: ServerOpts): void {
  if ((server as object) instanceof Listener) return
  const close = server.close.bind(server)
  const listener = createServer(options, socket => server.emit('connection', socket))
  for (const event of ['listening', 'error', 'close'])
    listener.on(event, (...facts: unknown[]) => server.emit(event, ...facts))
  Object.defineProperty(server, 'listening', { get: () => listener.listening })
  Object.assign(server, {
    address: () => listener.address(),
    listen: (...args: Parameters<Server['listen']>) => {
      listener.listen(...args)
      return server
    },
    close: (done?: (error?: Error) => void) => {
      close()
      listener.close(done)
      return server
    }
  })
}
