// A directory with a CA and the certificates that it has issued: NAME.crt and NAME.key for each.
//
// Each certificate that `makeCertificates` reports, whether it is new or kept, has passed the check that a node applies
// to it. No file is written before all of them have passed.
import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto'
import { existsSync } from 'node:fs'
import { mkdir, readdir, readFile } from 'node:fs/promises'
import { isIP } from 'node:net'
import { join } from 'node:path'
import { StrettoError } from '../../base/errors/errors.ts'
import { expiryOf, firstToExpire, latestOf } from './chain-end.ts'
import { serverAuth } from './context.ts'
import { checkClientTexts, checkTlsTexts, identityName } from './credentials.ts'
import { tlsFilesIn } from './files.ts'
import { anyNode, identityOf } from './identity.ts'
import { createAuthority, type IssuedCertificate, issueCertificate, signingAlgorithmOf } from './issue.ts'
import { hasWrongKeyId, isSignedBy } from './key-id.ts'
import { pemOf, readableCertificates } from './pem.ts'
import { finishInterruptedPairs, readIfExists, storePairs } from './stored-pairs.ts'

export interface CertificateOrders {
  /** Node id, or `*` for all nodes -> names and addresses under which it is reached. */
  readonly nodes: ReadonlyMap<string, readonly string[]>
  /** Common names: those of users. */
  readonly clients: readonly string[]
  readonly days: number
  /** Whether those of these certificates that exist are issued again. `if-needed`: only if a node would refuse them. */
  readonly renew: boolean | 'if-needed'
}

export interface StoredCertificate {
  readonly name: string
  readonly kind: 'ca' | 'node' | 'client'
  readonly cert: string
  readonly key: string
  /** When it or a CA of its chain expires, in ISO 8601. */
  readonly expires: string
  /** False: it existed before, and was kept. */
  readonly isNew: boolean
}

export interface IssuedNames extends Pick<CertificateOrders, 'nodes' | 'clients'> {
  /** The other files NAME.crt in the directory: copies, and certificates that were made in another way. */
  readonly others: readonly string[]
}

/** The node or client that a certificate is for. */
interface Holder {
  /** The name of its files, and its common name. */
  readonly name: string
  /** Null for a client. */
  readonly node: string | null
  readonly hosts: readonly string[]
}

interface Authority extends IssuedCertificate {
  /** The text of ca.crt, which nodes trust. It may contain further certificates beside `cert`. */
  readonly trusted: string
}

const dayMs = 86_400_000
const authorityDays = 3_650
/** Clocks of machines that are late by less accept a new certificate. */
const backdatedMs = 3_600_000
const authorityName = 'ca'
const namePattern = /^[A-Za-z0-9][A-Za-z0-9._@-]{0,62}$/

/**
 * Creates the CA if the directory has none, and the requested certificates.
 * @throws StrettoError BAD_REQUEST, system errors
 */
export async function makeCertificates(directory: string, orders: CertificateOrders): Promise<StoredCertificate[]> {
  const holders = holdersOf(orders)
  const storedAuthority = await openAuthority(directory)
  if (orders.renew === true && storedAuthority === null) {
    throw badRequest(
      `${directory} contains no CA to renew certificates with: name the directory that contains ca.crt and ca.key`
    )
  }
  const authority = storedAuthority ?? (await newAuthority())
  refuseExpired(directory, authority)
  const newPairs = new Map<string, IssuedCertificate>(storedAuthority === null ? [[authorityName, authority]] : [])
  const describe = (name: string, kind: StoredCertificate['kind'], pair: IssuedCertificate): StoredCertificate => {
    const { cert, key } = tlsFilesIn(directory, name)
    return { name, kind, cert, key, expires: endOf(pair, authority).toISOString(), isNew: newPairs.has(name) }
  }
  const certificates = [describe(authorityName, 'ca', authority)]
  for (const holder of holders) {
    const kept = await pairToKeep(directory, authority, holder, orders.renew)
    const pair = kept ?? (await issueCheckedPair(directory, authority, holder, orders.days))
    if (kept === null) newPairs.set(holder.name, pair)
    certificates.push(describe(holder.name, holder.node === null ? 'client' : 'node', pair))
  }
  await mkdir(directory, { recursive: true, mode: 0o700 })
  await storePairs(directory, newPairs)
  return certificates
}

/**
 * Lists the nodes and clients to which the CA of the directory has issued certificates; null if it has no CA.
 * @throws StrettoError BAD_REQUEST, system errors
 */
export async function issuedIn(directory: string): Promise<IssuedNames | null> {
  const authority = await openAuthority(directory)
  if (authority === null) return null
  const issuer = new X509Certificate(authority.cert)
  const nodes = new Map<string, readonly string[]>()
  const clients: string[] = []
  const others: string[] = []
  for (const file of (await readdir(directory)).toSorted()) {
    const name = file.replace(/\.crt$/, '')
    if (name === file || name === authorityName) continue
    const [certificate] = readableCertificates(pemOf(await readFile(join(directory, file))))
    const holder = certificate !== undefined && isSignedBy(certificate, issuer) ? holderOf(certificate) : null
    // Under another name the file is a copy.
    if (holder?.name !== name) others.push(join(directory, file))
    else if (holder.node === null) clients.push(name)
    else nodes.set(holder.node, holder.hosts)
  }
  return { nodes, clients, others }
}

/** Returns null for the certificate of a CA or of a server without a node id, which a client's must not replace. */
function holderOf(certificate: X509Certificate): Holder | null {
  const { node, commonName } = identityOf(certificate)
  const { subjectAltName = '' } = certificate
  const hosts = [...subjectAltName.matchAll(/(?:DNS|IP Address):([^,]+)/g)].map(([, host]) => host!)
  if (node !== null) return { name: fileNameOf(node), node, hosts }
  const isClient = !certificate.ca && hosts.length === 0 && !certificate.keyUsage?.includes(serverAuth)
  return isClient ? { name: commonName, node, hosts } : null
}

function holdersOf({ nodes, clients }: CertificateOrders): Holder[] {
  const holders = [
    ...[...nodes].map(([node, hosts]) => ({ name: fileNameOf(node), node, hosts })),
    ...clients.map(name => ({ name, node: null, hosts: [] }))
  ]
  const names = [authorityName, ...holders.map(({ name }) => name)]
  const invalid = names.find((name, at) => !namePattern.test(name) || names.indexOf(name) !== at)
  if (invalid === undefined) return holders
  throw badRequest(`'${invalid}' cannot name a certificate: use a name that no other has, of letters, digits and ._@-`)
}

function fileNameOf(node: string): string {
  return node === anyNode ? 'nodes' : node
}

async function newAuthority(): Promise<Authority> {
  const pair = await createAuthority(validity(authorityDays))
  return { ...pair, trusted: pair.cert }
}

/** Completes the work of an interrupted run, and reads the CA. Returns null if the directory has none. */
async function openAuthority(directory: string): Promise<Authority | null> {
  if (existsSync(directory)) await finishInterruptedPairs(directory)
  const stored = await readPair(directory, authorityName)
  if (stored === null) return null
  const files = tlsFilesIn(directory, authorityName)
  const certificates = readableCertificates(stored.cert)
  if (certificates.length === 0) throw badRequest(`${files.cert} contains no certificate in PEM format: restore it`)
  const key = signingKeyIn(stored.key, files.key)
  // A CA that has been renewed with the same key may be in the file twice.
  const own = latestOf(certificates.filter(certificate => certificate.checkPrivateKey(key)))
  if (own === undefined) {
    throw badRequest(`${files.key} is not the key of the CA in ${files.cert}: put the key of that CA there`)
  }
  return { cert: own.toString(), key: stored.key, trusted: stored.cert }
}

function signingKeyIn(text: string, file: string): KeyObject {
  let key: KeyObject
  try {
    // Without a passphrase, OpenSSL would ask for that of an encrypted key on the terminal.
    key = createPrivateKey({ key: text, passphrase: '' })
  } catch {
    throw badRequest(
      `${file} contains no private key in PEM format: store the key of the CA there, without a passphrase`
    )
  }
  if (signingAlgorithmOf(key) !== null) return key
  throw badRequest(
    `cannot sign with the type of key in ${file}: use a CA with a key of the type P-256, P-384, P-521, RSA or Ed25519`
  )
}

/** Returns null if a new pair is to be issued. @throws StrettoError BAD_REQUEST if the stored pair cannot be kept */
async function pairToKeep(
  directory: string,
  authority: Authority,
  holder: Holder,
  renew: CertificateOrders['renew']
): Promise<IssuedCertificate | null> {
  const stored = renew === true ? null : await readPair(directory, holder.name)
  if (stored === null) return null
  const fault = await faultOf(directory, authority, holder, stored)
  if (fault === null) return stored
  const [certificate] = readableCertificates(stored.cert)
  const { cert, key } = tlsFilesIn(directory, holder.name)
  if (certificate === undefined || !isSignedBy(certificate, new X509Certificate(authority.cert))) {
    throw badRequest(`${fault}; to get a new certificate from this CA, remove ${cert} and ${key}`)
  }
  if (renew === 'if-needed') return null
  // This message has the remedy already.
  if (hasWrongKeyId(certificate, authority.trusted)) throw badRequest(fault)
  throw badRequest(`${fault}: add --renew to issue all certificates again`)
}

async function issueCheckedPair(
  directory: string,
  authority: Authority,
  holder: Holder,
  days: number
): Promise<IssuedCertificate> {
  const { notBefore, notAfter } = validity(days)
  // A certificate is useless once a CA of its chain has expired, and outside monitoring may check only its own date.
  const chainEnd = endOf(authority, authority)
  const end = notAfter < chainEnd ? notAfter : chainEnd
  const { name: commonName, node, hosts } = holder
  const pair = await issueCertificate(authority, { commonName, node, hosts, notBefore, notAfter: end })
  const fault = await faultOf(directory, authority, holder, pair)
  if (fault === null) return pair
  throw badRequest(
    `no file was changed, because nodes would refuse what the CA in ${directory} issues; correct the CA, or create a new one in a new directory (${fault})`
  )
}

/** Says why a node or a client would refuse the pair; null if none would. */
async function faultOf(
  directory: string,
  { trusted }: Authority,
  { name, node, hosts }: Holder,
  pair: IssuedCertificate
): Promise<string | null> {
  const files = tlsFilesIn(directory, name)
  const texts = { ...pair, ca: trusted }
  try {
    await (node === null ? checkClientTexts(texts, files) : checkTlsTexts(texts, files, node))
  } catch (error) {
    if (error instanceof StrettoError) return error.message
    throw error
  }
  const certificate = new X509Certificate(pair.cert)
  const missing = hosts.filter(
    host =>
      (isIP(host) === 0 ? certificate.checkHost(host.replace('*', 'any')) : certificate.checkIP(host)) === undefined
  )
  return missing.length === 0 ? null : `${files.cert} is not valid for ${missing.join(', ')}`
}

function validity(days: number): { readonly notBefore: Date; readonly notAfter: Date } {
  const now = Date.now()
  return { notBefore: new Date(now - backdatedMs), notAfter: new Date(now + days * dayMs) }
}

function endOf({ cert }: IssuedCertificate, { trusted }: Authority): Date {
  return new Date(expiryOf(firstToExpire(cert, trusted)))
}

function refuseExpired(directory: string, { cert, trusted }: Authority): void {
  const first = firstToExpire(cert, trusted)
  if (expiryOf(first) > Date.now()) return
  const fault = first.raw.equals(new X509Certificate(cert).raw)
    ? 'has expired: create a new one in a new directory'
    : `depends on the CA '${identityName(first.subject)}', which has expired: put its renewed certificate into ca.crt`
  throw badRequest(`the CA in ${directory} ${fault}`)
}

/** Null if neither file exists. */
async function readPair(directory: string, name: string): Promise<IssuedCertificate | null> {
  const files = tlsFilesIn(directory, name)
  const [cert, key] = await Promise.all([readIfExists(files.cert), readIfExists(files.key)])
  if (cert === null && key === null) return null
  if (cert !== null && key !== null) return { cert: pemOf(cert), key: pemOf(key) }
  const missing = `${name}.${cert === null ? 'crt' : 'key'}`
  throw badRequest(
    `${directory} is missing ${missing}, which belongs to the other file of this name: put it there, or use another directory`
  )
}

function badRequest(text: string): StrettoError {
  return new StrettoError('BAD_REQUEST', text, { fate: 'not-applied' })
}
