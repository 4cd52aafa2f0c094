// The certificate, key and CA of a node: read from files and tried out, so that a fault shows here and not in a link.
import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { duplexPair } from 'node:stream'
import { connect, createSecureContext, createServer, type TLSSocket } from 'node:tls'
import { isError, StrettoError } from '../../base/errors.ts'
import { certificateFault } from './fault-text.ts'
import type { TlsFiles } from './files.ts'
import { identityOf, isIssuedTo } from './identity.ts'
import { hasWrongKeyId, wrongKeyIdText } from './key-id.ts'
import { isPem, pemInValue, pemOf } from './pem.ts'

/** The contents of the files, which have been checked. */
export interface TlsCredentials extends TlsFiles {
  /** When the certificate expires, in milliseconds since 1970. */
  readonly expiresAt: number
}

/** The extended key usage of servers, RFC 5280. */
export const serverAuth = '1.3.6.1.5.5.7.3.1'

export const tlsVersionMin = 'TLSv1.2'

/**
 * Reads and checks the files of node `id`.
 * @throws StrettoError BAD_REQUEST with one line that names the file and the fault
 */
export async function readTlsFiles(files: TlsFiles, id: string | null): Promise<TlsCredentials> {
  return await checkTlsTexts(await readTlsTexts(files), files, id)
}

/** @throws StrettoError BAD_REQUEST */
export async function readTlsTexts(files: TlsFiles): Promise<TlsFiles> {
  const [cert, key, ca] = await Promise.all([
    readText(files.cert, 'certificate'),
    readText(files.key, 'private key'),
    readText(files.ca, 'CA')
  ])
  return { cert, key, ca }
}

/** Checks the contents of `sources`. @throws StrettoError BAD_REQUEST */
export async function checkTlsTexts(
  { cert, key, ca }: TlsFiles,
  sources: TlsFiles,
  id: string | null
): Promise<TlsCredentials> {
  const certificate = await checkTexts({ cert, key, ca }, sources, { id })
  return { cert, key, ca, expiresAt: Date.parse(certificate.validTo) }
}

/** Checks that a node with this CA accepts the certificate from a client. @throws StrettoError BAD_REQUEST */
export async function checkClientTexts(texts: TlsFiles, sources: TlsFiles): Promise<void> {
  await checkTexts(texts, sources, 'client')
}

async function checkTexts(
  { cert, key, ca }: TlsFiles,
  sources: TlsFiles,
  holder: 'client' | { readonly id: string | null }
): Promise<X509Certificate> {
  const files = { cert: nameOf(sources, 'cert'), key: nameOf(sources, 'key'), ca: nameOf(sources, 'ca') }
  const certificate = parseCertificate(cert, files.cert)
  parseCertificate(ca, files.ca)
  if (!certificate.checkPrivateKey(parseKey(key, files.key))) {
    throw fault(`the private key in ${files.key} does not belong to the certificate in ${files.cert}`)
  }
  const { node } = identityOf(certificate)
  const id = holder === 'client' ? null : holder.id
  if (node !== null && id !== null && !isIssuedTo(node, id))
    throw fault(`the certificate in ${files.cert} was issued to ${node}, not to ${id}`)
  const refusal = await refusalAmongNodes({ cert, key, ca }, holder === 'client')
  if (refusal === null) return certificate
  const text = hasWrongKeyId(certificate, ca) ? wrongKeyIdText : refusalText(refusal, certificate, files)
  throw fault(`the certificate in ${files.cert} ${text}`)
}

/** No message repeats what was given as a value, since it may contain a private key. */
function nameOf(sources: TlsFiles, part: keyof TlsFiles): string {
  return isPem(sources[part]) ? `the value of tls-${part}` : sources[part]
}

function refusalText(code: string, certificate: X509Certificate, { ca }: TlsFiles): string {
  const { validFrom, validTo } = certificate
  if (code === 'CERT_HAS_EXPIRED') return `has expired (${validTo}): make a new one, such as with 'stretto certs'`
  if (code === 'CERT_NOT_YET_VALID') return `is not valid before ${validFrom}: check the clock of this machine`
  if (code === 'INVALID_PURPOSE' && !certificate.keyUsage?.includes(serverAuth)) {
    return `belongs to a client, ${identityOf(certificate).commonName}: use one that was issued to a node`
  }
  const text = certificateFault(code)
  return text === certificateFault('UNABLE_TO_VERIFY_LEAF_SIGNATURE') ? `was not issued by the CA in ${ca}` : text
}

async function readText(file: string, what: string): Promise<string> {
  if (isPem(file)) return pemInValue(file)
  try {
    return pemOf(await readFile(file))
  } catch (error) {
    throw fault(`cannot read the ${what}: ${isError(error) ? error.message : String(error)}`)
  }
}

function parseCertificate(text: string, file: string): X509Certificate {
  try {
    return new X509Certificate(text)
  } catch {
    throw fault(`${file} contains no certificate in PEM format`)
  }
}

function parseKey(text: string, file: string): KeyObject {
  if (text.includes('ENCRYPTED')) throw fault(`the private key in ${file} is encrypted: store it without a passphrase`)
  try {
    return createPrivateKey(text)
  } catch {
    throw fault(`${file} contains no private key in PEM format`)
  }
}

function fault(text: string): StrettoError {
  return new StrettoError('BAD_REQUEST', text, { fate: 'not-applied' })
}

/**
 * Tests the credentials in an in-memory handshake with themselves. Returns the code with which another node would
 * refuse the certificate, as a listener or as a dialler; null if none would. Only a listener sees that of a client.
 */
function refusalAmongNodes({ cert, key, ca }: TlsFiles, isClient: boolean): Promise<string | null> {
  const options = { cert, key, ca, minVersion: tlsVersionMin } as const
  const [near, far] = duplexPair()
  return new Promise((resolve, reject) => {
    const listener = createServer({ ...options, requestCert: true, rejectUnauthorized: false })
    const end = (settle: () => void): void => {
      near.destroy()
      far.destroy()
      settle()
    }
    const failed = (error: Error): void => end(() => reject(fault(`the certificate cannot be used: ${error.message}`)))
    listener.on('tlsClientError', failed)
    listener.emit('connection', far)
    const dialler = connect({
      socket: near,
      secureContext: createSecureContext(options),
      rejectUnauthorized: false,
      checkServerIdentity: () => undefined
    })
    dialler.on('error', failed)
    listener.on('secureConnection', accepted => {
      accepted.on('error', () => {})
      end(() => resolve((isClient ? null : refusalOf(dialler)) ?? refusalOf(accepted)))
    })
  })
}

/** The error code with which the certificate of the other side was refused; null if it was accepted. */
export function refusalOf({ authorized, authorizationError }: TLSSocket): string | null {
  // Typed as an error, and a string in fact.
  return authorized ? null : String(authorizationError)
}
