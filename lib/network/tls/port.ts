// Serves TLS on the port of an HTTP server. The first byte of a connection distinguishes TLS from plaintext, so that a
// client with the wrong protocol gets an answer that says so.
import type { Server } from 'node:http'
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { createServer, TLSSocket } from 'node:tls'
import { type Guard, unguarded } from '../../base/process/guard.ts'
import { guardListeners } from '../guard-listeners.ts'
import { contextOptions } from './context.ts'
import { refusalOf } from './credentials.ts'
import { certificateFault, isAboutValidity } from './fault-text.ts'
import type { TlsFiles } from './files.ts'
import { hasWrongKeyId, wrongKeyIdText } from './key-id.ts'

export interface TlsPort {
  /** Changes the credentials of new connections. Open ones stay. */
  setCredentials(credentials: TlsFiles): void
}

/** First byte of every TLS connection: the record type of a handshake. */
const handshakeRecord = 0x16
/** Time limit for the first bytes, and then for the TLS handshake. */
const handshakeMs = 5_000
/** A refused client that keeps its connection open is disconnected after this time. */
const refusedMs = 1_000

interface TlsPortOptions {
  /** Connections without TLS are served as well. */
  readonly plaintext?: boolean
  /** Clients that speak nothing else may choose HTTP/2. */
  readonly http2?: boolean
  /** Runs what handles new connections. Absent: an error in it ends the process. */
  readonly guard?: Guard
}

/**
 * Puts TLS between the connections of `server` and its requests. Clients may present a certificate; one that is not
 * valid is refused.
 */
export function serveTls(
  server: Server,
  credentials: TlsFiles,
  { plaintext = false, http2 = false, guard = unguarded }: TlsPortOptions = {}
): TlsPort {
  const serve = takeConnections(server)
  const secure = createServer({
    ...contextOptions(credentials),
    // In the order of preference: browsers speak both.
    ...(http2 && { ALPNProtocols: ['http/1.1', 'h2'] }),
    requestCert: true,
    rejectUnauthorized: false,
    handshakeTimeout: handshakeMs
  })
  guardListeners(secure, guard)
  let trusted = credentials.ca
  secure.on('tlsClientError', (_error, socket) => socket.destroy())
  const accept = (socket: TLSSocket): void => {
    const fault = clientCertificateFault(socket, trusted)
    if (fault === null) serve(socket)
    else refuse(socket, '403 Forbidden', fault)
  }
  const acceptBegun = (socket: Socket, [first]: Buffer): void => {
    if (first === handshakeRecord) secure.emit('connection', socket)
    else if (plaintext) serve(socket)
    else refuse(socket, '426 Upgrade Required', 'this port speaks TLS: write https:// or wss://', 'TLS/1.2, HTTP/1.1')
  }
  secure.on('secureConnection', accept)
  server.on('connection', (socket: Socket) => {
    // A request that offers another protocol brings its connection again.
    if (socket instanceof TLSSocket) return serve(socket)
    const end = (): void => void socket.destroy()
    peekStart(socket, 1, start => guard(() => acceptBegun(socket, start), end))
  })
  return {
    setCredentials: changed => {
      secure.setSecureContext(contextOptions(changed))
      trusted = changed.ca
    }
  }
}

/** Keeps new connections from `server`, which serves those that the returned function gets. */
export function takeConnections(server: Server): (socket: Duplex) => void {
  const listeners = server.listeners('connection')
  server.removeAllListeners('connection')
  return socket => {
    for (const listener of listeners) listener.call(server, socket)
  }
}

/** Null also for a client without a certificate: whether it needs one is decided where it makes a request. */
function clientCertificateFault(socket: TLSSocket, ca: string): string | null {
  const code = refusalOf(socket)
  const certificate = code === null ? undefined : socket.getPeerX509Certificate()
  if (code === null || certificate === undefined) return null
  if (hasWrongKeyId(certificate, ca)) return `the certificate of the client ${wrongKeyIdText}`
  const isCurrent = Date.parse(certificate.validFrom) <= Date.now() && Date.now() <= Date.parse(certificate.validTo)
  const whose =
    isAboutValidity(code) && isCurrent ? "a CA of the client's certificate" : 'the certificate of the client'
  const chain = code === 'UNABLE_TO_VERIFY_LEAF_SIGNATURE' ? ', or lacks its intermediate certificates' : ''
  return `${whose} ${certificateFault(code)}${chain}`
}

/** Calls `found` once the first bytes are there, and leaves them in the socket. */
export function peekStart(socket: Socket, length: number, found: (start: Buffer) => void): void {
  const giveUp = (): void => void socket.destroy()
  const look = (): void => {
    const bytes: Buffer | null = socket.read(length)
    // Also emitted at the end of the stream.
    if (bytes === null) return
    socket.off('readable', look)
    socket.setTimeout(0, giveUp)
    socket.unshift(bytes)
    // Wait for the next tick: in this one, the socket would not report its buffered bytes to another
    // call of this function.
    process.nextTick(() => {
      socket.off('error', giveUp)
      socket.off('end', giveUp)
      found(bytes)
    })
  }
  socket.on('readable', look)
  socket.on('error', giveUp)
  socket.on('end', giveUp)
  socket.setTimeout(handshakeMs, giveUp)
}

/**
 * Answers whatever the client sends, without a response object, and closes the connection. It reads to the end first,
 * or the answer could be lost with the connection. `upgrade` lists the protocols that a client may use instead.
 */
export function refuse(socket: Duplex, status: string, error: string, upgrade?: string): void {
  const body = `${JSON.stringify({ error })}\n`
  const type = 'Content-Type: application/json; charset=utf-8'
  const connection = upgrade === undefined ? 'Connection: close' : `Connection: upgrade, close\r\nUpgrade: ${upgrade}`
  socket.on('error', () => socket.destroy())
  socket.end(
    `HTTP/1.1 ${status}\r\n${type}\r\nContent-Length: ${Buffer.byteLength(body)}\r\n${connection}\r\n\r\n${body}`
  )
  socket.resume()
  const timer = setTimeout(() => socket.destroy(), refusedMs)
  socket.once('close', () => clearTimeout(timer))
}
