// The certificate, key and CA of a node: read from files and tried out, so that a fault shows here and not in a link.
import { X509Certificate } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { duplexPair } from 'node:stream'
import { connect, createServer, type TLSSocket } from 'node:tls'
import { isError, StrettoError } from '../../base/errors/errors.ts'
import { expiryOf, firstToExpire } from './chain-end.ts'
import { clientAuth, contextOptions, createContext, serverAuth } from './context.ts'
import { certificateFault, isUnknownIssuer } from './fault-text.ts'
import type { TlsFiles } from './files.ts'
import { identityOf, isIssuedTo } from './identity.ts'
import { hasWrongKeyId, wrongKeyIdText } from './key-id.ts'
import { checkPemTexts, isPem, pemOf, readableCertificates } from './pem.ts'

/** The contents of the files, which have been checked. */
export interface TlsCredentials extends TlsFiles {
  /** When the certificate or a CA of its chain expires, in milliseconds since 1970. */
  readonly expiresAt: number
  /** The name of the CA that expires at that time; absent if only the certificate does. */
  readonly expiringCa?: string
}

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
  const first = firstToExpire(cert, ca)
  const cause = !first.raw.equals(certificate.raw) && { expiringCa: identityName(first.subject) }
  return { cert, key, ca, expiresAt: expiryOf(first), ...cause }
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
  const files = namesOfSources(sources)
  checkPemTexts({ cert, key, ca }, files)
  const certificate = new X509Certificate(cert)
  const { node } = identityOf(certificate)
  const id = holder === 'client' ? null : holder.id
  if (node !== null && id !== null && !isIssuedTo(node, id))
    throw fault(`the certificate in ${files.cert} was issued to ${node}, not to ${id}`)
  const refusal = await refusalAmongNodes({ cert, key, ca }, holder === 'client')
  if (refusal === null) return certificate
  const text = hasWrongKeyId(certificate, ca) ? wrongKeyIdText : refusalText(refusal, certificate, files, cert + ca)
  throw fault(`the certificate in ${files.cert} ${text}`)
}

/** No message repeats what was given as a value, since it may contain a private key. */
export function namesOfSources(sources: TlsFiles): TlsFiles {
  const nameOf = (part: keyof TlsFiles): string => (isPem(sources[part]) ? `the value of tls-${part}` : sources[part])
  return { cert: nameOf('cert'), key: nameOf('key'), ca: nameOf('ca') }
}

/** OpenSSL reports the same code for a fault of the certificate and for one of its CAs, which are in `others`. */
function refusalText(code: string, certificate: X509Certificate, { ca }: TlsFiles, others: string): string {
  const chain = chainOf(certificate, readableCertificates(others))
  const nameOf = ({ subject }: X509Certificate): string => `'${identityName(subject)}'`
  const expired = chain.find(({ validTo }) => Date.parse(validTo) < Date.now())
  if ((code === 'CERT_HAS_EXPIRED' || code === 'UNABLE_TO_GET_ISSUER_CERT') && expired !== undefined) {
    if (expired === certificate) return `has expired (${expired.validTo}): make a new one, such as with 'stretto certs'`
    return `depends on the CA ${nameOf(expired)}, which has expired (${expired.validTo}): renew that CA`
  }
  const early = chain.find(({ validFrom }) => Date.parse(validFrom) > Date.now())
  if (code === 'CERT_NOT_YET_VALID' && early !== undefined) {
    const which = early === certificate ? '' : `depends on the CA ${nameOf(early)}, which `
    return `${which}is not valid before ${early.validFrom}: check the clock of this machine`
  }
  const usages = certificate.keyUsage ?? [serverAuth, clientAuth]
  if (code === 'INVALID_PURPOSE' && usages.includes(clientAuth)) {
    if (usages.includes(serverAuth))
      return 'cannot be used for TLS: its key usage, or that of one of its CAs, forbids it'
    return `belongs to a client, ${identityOf(certificate).commonName}: use one that was issued to a node`
  }
  if (!isUnknownIssuer(code)) return certificateFault(code)
  const last = chain.at(-1)!
  if (last.issuer === last.subject) return `was not issued by the CA in ${ca}`
  const advice = 'if that is an intermediate CA, append its certificate to that of the node'
  return `was not issued by the CA in ${ca}, but by '${identityName(last.issuer)}': ${advice}`
}

/** The certificate, followed by those of `others` that are named as its issuer, as the issuer of that, and so on. */
function chainOf(certificate: X509Certificate, others: readonly X509Certificate[]): X509Certificate[] {
  const chain = [certificate]
  for (const { issuer } of chain) chain.push(...others.filter(each => each.subject === issuer && !chain.includes(each)))
  return chain
}

/** Node writes each part of a distinguished name on a line of its own. */
export function identityName(name: string | undefined): string {
  return (name ?? '').replaceAll('\n', ', ')
}

async function readText(file: string, what: string): Promise<string> {
  if (isPem(file)) return pemOf(file)
  try {
    return pemOf(await readFile(file))
  } catch (error) {
    throw fault(`cannot read the ${what}: ${isError(error) ? error.message : String(error)}`)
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
  const secureContext = createContext({ cert, key, ca })
  const options = contextOptions({ cert, key, ca })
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
      secureContext,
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
