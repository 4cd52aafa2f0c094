// How this process dials with TLS: as a node, or as a client.
import type { X509Certificate } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import type { ConnectionOptions } from 'node:tls'
import { isBytes } from '../../base/bytes.ts'
import { refuseInput } from '../../base/errors/errors.ts'
import { isRegularFile, renewable } from '../renewable.ts'
import { whyUnreadable } from '../secret-file.ts'
import type { ClientTls } from './client-tls.ts'
import { createContext, isIssuedForHost, verifyingOptions } from './context.ts'
import type { TlsFiles } from './files.ts'
import { nodeNamedIn } from './identity.ts'
import { checkPemTexts, isPem, type PemTexts, pemOf, pemParts, refuseHalfWritten } from './pem.ts'

/**
 * Returns the TLS options for dialling another node. A certificate that names any node is accepted, and the handshake
 * between nodes then checks which one it is. Any other certificate must have the name that was dialled.
 */
export function nodeDialOptions(credentials: TlsFiles): ConnectionOptions {
  const isExpected = (certificate: X509Certificate, host: string): boolean =>
    nodeNamedIn(certificate.subjectAltName) !== null || isIssuedForHost(certificate, host)
  return { secureContext: createContext(credentials), ...verifyingOptions(isExpected) }
}

export interface ClientDialTerms {
  /** The hosts that the caller gave. A member that one of them has named may have a certificate for that name only. */
  readonly hosts?: readonly string[]
  /** How messages name the options. */
  readonly names?: TlsFiles
  /** Throws the error for an option that is missing or names no PEM file. A command reports that as a usage error. */
  readonly refuse?: (text: string) => never
  /** Called with the reason why changed files are not used. */
  readonly warn?: (text: string) => void
}

/**
 * Returns a function that gives the TLS options for the next dial of a client. That function reads the files again, so
 * that the dial uses renewed certificates.
 * @throws StrettoError BAD_REQUEST if the certificates or the key cannot be used now
 */
export function clientDialling(tls: ClientTls, terms: ClientDialTerms = {}): () => ConnectionOptions {
  const { hosts = [], names = { cert: 'tls.cert', key: 'tls.key', ca: 'tls.ca' }, warn = () => {} } = terms
  const { refuse = refuseInput } = terms
  if ((tls.cert === undefined) !== (tls.key === undefined))
    refuse(`${names.cert} and ${names.key} must be used together`)
  const readers = pemParts.map(part => pemReader(tls[part], names[part], refuse))
  const nameOf = (part: keyof TlsFiles): string => {
    const source = tls[part]
    return typeof source === 'string' && !isPem(source) ? `the file of ${names[part]} (${source})` : names[part]
  }
  const sources = { cert: nameOf('cert'), key: nameOf('key'), ca: nameOf('ca') }
  const current = renewable<{ readonly texts: PemTexts; readonly context: ConnectionOptions['secureContext'] }>(
    previous => {
      const [cert, key, ca] = readers.map(read => read())
      const texts = { cert, key, ca }
      if (previous !== null) {
        if (pemParts.every(part => texts[part] === previous.texts[part])) return previous
        refuseHalfWritten(texts, previous.texts, sources)
      }
      checkPemTexts(texts, sources)
      return { texts, context: createContext(texts) }
    },
    fault => warn(`${fault}; the previous certificates remain in use`)
  )
  const { serverName } = tls
  const identity = {
    ...(serverName !== undefined && { servername: serverName }),
    ...verifyingOptions((certificate, host) =>
      (serverName === undefined ? [host, ...hosts] : [serverName]).some(name => isIssuedForHost(certificate, name))
    )
  }
  return () => ({ secureContext: current().context, ...identity })
}

/** Returns a function that gives the present PEM of an option, whose value is PEM or the name of a file. */
function pemReader(
  source: string | Uint8Array | undefined,
  name: string,
  refuse: (text: string) => never
): () => string | undefined {
  if (source === undefined) return () => undefined
  if (source === '' || (typeof source !== 'string' && !isBytes(source)))
    refuseInput(`${name} must be text in PEM format, or the name of a file with it`)
  if (typeof source !== 'string' || isPem(source)) {
    const text = pemOf(source)
    return () => text
  }
  // The process may change its directory later.
  const path = resolve(source)
  const read = (): string => {
    let text: string
    try {
      text = pemOf(readFileSync(path))
    } catch (error) {
      refuse(`${name} is neither PEM nor the name of a readable file: ${whyUnreadable(source, error)}`)
    }
    return isPem(text) ? text : refuse(`the file of ${name}, ${source}, is not in PEM format`)
  }
  if (isRegularFile(path)) return read
  const text = read()
  return () => text
}
