// Sends a request with the `fetch` of the process, but only to a server whose certificate is valid.
//
// The application's dispatcher may be the only way to the bucket, for example through a proxy, so it has to be used.
// It may also accept any certificate, by its own options or because of NODE_TLS_REJECT_UNAUTHORIZED, and `fetch` has no
// option against that. But Node announces the socket of each request just before it writes the first byte. The socket
// is checked at that moment, and destroyed if it is not safe.
import { X509Certificate } from 'node:crypto'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { TLSSocket } from 'node:tls'
import { errorText } from '../../base/errors/usage-error.ts'
import { isIssuedForHost, otherNameError } from '../../network/tls/context.ts'
import { certificateFault } from '../../network/tls/fault-text.ts'

const beforeWrite = 'undici:client:sendHeaders'

interface Announcement {
  /** The request line and the headers, as they will be written. */
  readonly headers: string
  readonly socket: TLSSocket & { readonly servername?: string | false | null }
}

/**
 * Fetches the URL, and rejects if its TLS connection is not safe. The request must be signed, because its Authorization
 * header distinguishes it from the application's own requests, which are not checked.
 */
export async function fetchVerified(url: string | URL, init: RequestInit): Promise<Response> {
  const { protocol, hostname } = new URL(url)
  if (protocol !== 'https:') return await fetch(url, init)
  const signature = new Headers(init.headers).get('authorization') ?? ''
  let refusal: Error | null = null
  const check = (message: unknown): void => {
    const { headers, socket } = message as Announcement
    if (!socket.encrypted || !headers.includes(signature)) return
    try {
      refusal = whyUnsafe(socket, socket.servername || hostname)
    } catch (cause) {
      // The error must not escape: Node would end the process, and still send the request.
      refusal = new Error(`its certificate cannot be read: ${errorText(cause)}`)
    }
    // Only the message is passed on. Node's HTTP client ends the process if an open socket fails with the code
    // ERR_TLS_CERT_ALTNAME_INVALID.
    if (refusal !== null) socket.destroy(new Error(refusal.message))
  }
  subscribe(beforeWrite, check)
  try {
    // Bun has a `fetch` of its own, which announces nothing and has this option instead.
    return await fetch(
      url,
      'bun' in process.versions ? Object.assign(init, { tls: { rejectUnauthorized: true } }) : init
    )
  } catch (error) {
    throw refusal ?? error
  } finally {
    unsubscribe(beforeWrite, check)
  }
}

function whyUnsafe(socket: TLSSocket, host: string): Error | null {
  const version = socket.getProtocol()
  if (version === 'TLSv1' || version === 'TLSv1.1') return new Error(`it speaks ${version}, and TLS 1.2 is required`)
  if (socket.getCipher().name.includes('NULL')) return new Error('it has chosen a cipher that does not encrypt')
  const code = String(socket.authorizationError)
  if (!socket.authorized && code !== 'ERR_TLS_CERT_ALTNAME_INVALID')
    return Object.assign(new Error(`the certificate ${certificateFault(code)}`), { code })
  const certificate = certificateOf(socket)
  if (certificate === null) return new Error('it has shown no certificate')
  return socket.authorized && isIssuedForHost(certificate, host) ? null : otherNameError(certificate, host)
}

/**
 * Returns the server's certificate, also for a resumed TLS session. Node neither shows nor checks the certificate of
 * such a session, although it may be for another name, so it is read from the session data.
 */
function certificateOf(socket: TLSSocket): X509Certificate | null {
  const { raw } = socket.getPeerCertificate()
  return raw === undefined ? certificateInSession(socket.getSession() ?? Buffer.alloc(0)) : new X509Certificate(raw)
}

/**
 * OpenSSL stores a session as a DER sequence, in which the certificate is the field with the tag [3]. Newer releases of
 * Node put a header of their own before that sequence, so it is recognized by reaching exactly to the end.
 */
export function certificateInSession(session: Buffer): X509Certificate | null {
  const begin = session.findIndex(
    (tag, at) => tag === 0x30 && session[at + 1] === 0x82 && contentAt(session, at).end === session.length
  )
  if (begin === -1) return null
  for (let at = contentAt(session, begin).start; at < session.length; ) {
    const { start, end } = contentAt(session, at)
    if (session[at] === 0xa3) return new X509Certificate(session.subarray(start, end))
    at = end
  }
  return null
}

/** Returns the bounds of the content of the DER element that begins at `at`. */
function contentAt(der: Buffer, at: number): { readonly start: number; readonly end: number } {
  const first = der[at + 1]!
  const lengthBytes = first < 0x80 ? 0 : first - 0x80
  const start = at + 2 + lengthBytes
  return { start, end: start + (lengthBytes === 0 ? first : der.readUIntBE(at + 2, lengthBytes)) }
}
