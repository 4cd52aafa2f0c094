// Routes the upgrade requests of an HTTP server by path, and rejects those that are not allowed.
import type { IncomingMessage, Server } from 'node:http'
import type { Duplex } from 'node:stream'
import { refuse } from './tls/port.ts'

interface Route {
  /**
   * Allowed origins of web pages; null if `admits` checks them. Requests without an Origin header come from no page.
   */
  readonly origins: readonly string[] | null
  /** Checks the headers of the request. A string is the reason to refuse it. */
  admits(request: IncomingMessage): boolean | string
  /** Reserves room for the connection. Returns null if it has done so, or else the reason why there is none. */
  reserve(request: IncomingMessage): string | null
  take(request: IncomingMessage, socket: Duplex, head: Buffer): void
}

const ofServer = new WeakMap<Server, HttpUpgrades>()

/** The WebSocket routes of one HTTP server. */
export class HttpUpgrades {
  readonly #server: Server
  readonly #routes = new Map<string, Route>()
  #onlyPath: string | null = null

  constructor(server: Server) {
    this.#server = server
    // Since 22.21 and 24.9, Node asks this function, and serves the other requests itself.
    Object.assign(server, { shouldUpgradeCallback: isWebSocket })
    server.on('upgrade', (request, socket, head) => this.#upgrade(request, socket, head))
  }

  /** One instance for each server, so that several nets can share a port. */
  static of(server: Server): HttpUpgrades {
    const known = ofServer.get(server)
    if (known !== undefined) return known
    const upgrades = new HttpUpgrades(server)
    ofServer.set(server, upgrades)
    return upgrades
  }

  /** Returns false if the path is in use. */
  add(path: string, route: Route): boolean {
    if (this.#routes.has(path)) return false
    this.#routes.set(path, route)
    return true
  }

  remove(path: string): void {
    this.#routes.delete(path)
  }

  /** Drops all later upgrades at other paths without an answer, so that callers move on as from a closed port. */
  acceptOnly(path: string): void {
    this.#onlyPath = path
  }

  #upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    if (!isWebSocket(request)) return this.#serveAsIs(request, socket, head)
    // An error event without a listener would end the process.
    socket.on('error', () => socket.destroy())
    const path = pathOf(request)
    if (this.#onlyPath !== null && path !== this.#onlyPath) return void socket.destroy()
    const route = this.#routes.get(path)
    if (route === undefined) return refuse(socket, '404 Not Found', 'no WebSocket is served at this path, or not yet')
    // While a body is unread, Node 26 passes a stream that has neither the address nor the certificate of the socket.
    const hasBody = 'content-length' in request.headers || 'transfer-encoding' in request.headers
    if (hasBody && socket !== request.socket)
      return refuse(socket, '400 Bad Request', 'a WebSocket upgrade must not have a body')
    this.#admit(route, request, socket, head)
  }

  #admit(route: Route, request: IncomingMessage, socket: Duplex, head: Buffer): void {
    const { origin } = request.headers
    if (origin !== undefined && route.origins?.includes(origin) === false)
      return refuse(socket, '403 Forbidden', 'web pages may not connect to this path')
    const admitted = route.admits(request)
    if (admitted !== true) return refuse(socket, '403 Forbidden', admitted || 'this request is not allowed')
    const full = route.reserve(request)
    if (full !== null) return refuse(socket, '503 Service Unavailable', full)
    route.take(request, socket, head)
  }

  /**
   * Some clients offer HTTP/2 with each plain request. An older Node takes that for an upgrade, so its server has to
   * read the request again as one without an offer.
   */
  #serveAsIs(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    socket.unshift(Buffer.concat([headWithoutOffer(request), head]))
    this.#server.emit('connection', socket)
  }
}

function isWebSocket({ method, headers }: IncomingMessage): boolean {
  return method === 'GET' && headers.upgrade?.toLowerCase() === 'websocket'
}

/** Headers that offer another protocol. */
const offers = new Set(['upgrade', 'http2-settings'])

/** The head of the request as it came, without the offer. */
function headWithoutOffer({ method, url, httpVersion, rawHeaders }: IncomingMessage): Buffer {
  let text = `${method} ${url} HTTP/${httpVersion}\r\n`
  for (let at = 0; at < rawHeaders.length; at += 2) {
    const name = rawHeaders[at]!
    if (!offers.has(name.toLowerCase())) text += `${name}: ${rawHeaders[at + 1]}\r\n`
  }
  return Buffer.from(`${text}\r\n`, 'latin1')
}

export function pathOf({ url = '' }: Pick<IncomingMessage, 'url'>): string {
  const end = url.indexOf('?')
  return end === -1 ? url : url.slice(0, end)
}
