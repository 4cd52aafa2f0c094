// A directory with a CA and the certificates that it has issued: NAME.crt and NAME.key for each.
import { X509Certificate } from 'node:crypto'
import { chmod, chown, mkdir, readdir, readFile, rename, stat, writeFile } from 'node:fs/promises'
import { isIP } from 'node:net'
import { dirname, join } from 'node:path'
import { isError, StrettoError } from '../../base/errors.ts'
import { tlsFilesIn } from './files.ts'
import { anyNode, identityOf } from './identity.ts'
import { createAuthority, type IssuedCertificate, issueCertificate } from './issue.ts'
import { pemOf } from './pem.ts'

export interface CertificateOrders {
  /** Node id, or `*` for all nodes -> names and addresses under which it is reached. */
  readonly nodes: ReadonlyMap<string, readonly string[]>
  /** Common names: those of users. */
  readonly clients: readonly string[]
  readonly days: number
  /** Issues those of these certificates again that exist. */
  readonly renew: boolean
}

export interface StoredCertificate {
  readonly name: string
  readonly kind: 'ca' | 'node' | 'client'
  readonly cert: string
  readonly key: string
  /** When it expires, in ISO 8601. */
  readonly expires: string
  /** False: it existed before, and was kept. */
  readonly isNew: boolean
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
export async function makeCertificates(
  directory: string,
  { nodes, clients, days, renew }: CertificateOrders
): Promise<StoredCertificate[]> {
  const names = [authorityName, ...[...nodes.keys()].map(fileNameOf), ...clients]
  const invalid = names.find((name, at) => !namePattern.test(name) || names.indexOf(name) !== at)
  if (invalid !== undefined) {
    throw badRequest(
      `'${invalid}' cannot name a certificate: use a name that no other has, of letters, digits and ._@-`
    )
  }
  if (!renew) await requireHosts(directory, nodes)
  await mkdir(directory, { recursive: true, mode: 0o700 })
  const storedAuthority = await readStored(directory, authorityName)
  if (renew && storedAuthority === null) {
    throw badRequest(
      `${directory} contains no CA to renew certificates with: name the directory that contains ca.crt and ca.key`
    )
  }
  const authority = storedAuthority ?? (await createAuthority(validity(authorityDays)))
  const authorityEnd = new Date(new X509Certificate(authority.cert).validTo)
  if (authorityEnd.getTime() <= Date.now()) {
    throw badRequest(`the CA in ${directory} has expired: create a new one in a new directory`)
  }
  const certificates = [await store(directory, authorityName, 'ca', authority, storedAuthority === null)]
  const issue = async (name: string, hosts: readonly string[] | null): Promise<void> => {
    const node = hosts === null ? null : name
    const file = fileNameOf(name)
    const stored = renew ? null : await readStored(directory, file)
    const { notBefore, notAfter } = validity(days)
    // A certificate is useless once its CA has expired, and monitoring checks only the node's own expiry date.
    const ends = notAfter < authorityEnd ? notAfter : authorityEnd
    const subject = { commonName: file, node, hosts: hosts ?? [], notBefore, notAfter: ends }
    const issued = stored ?? (await issueCertificate(authority, subject))
    certificates.push(await store(directory, file, hosts === null ? 'client' : 'node', issued, stored === null))
  }
  for (const [id, hosts] of nodes) await issue(id, hosts)
  for (const name of clients) await issue(name, null)
  return certificates
}

/** Lists the certificates in the directory that its CA has issued; null if it has no CA. */
export async function issuedIn(directory: string): Promise<Pick<CertificateOrders, 'nodes' | 'clients'> | null> {
  const authority = await readIfExists(tlsFilesIn(directory, authorityName).cert)
  if (authority === null) return null
  const issuer = new X509Certificate(authority)
  const nodes = new Map<string, readonly string[]>()
  const clients: string[] = []
  for (const file of (await readdir(directory)).toSorted()) {
    const name = file.replace(/\.crt$/, '')
    if (name === file || name === authorityName) continue
    const certificate = parse(pemOf(await readFile(join(directory, file))))
    if (certificate === null || !certificate.checkIssued(issuer) || !certificate.verify(issuer.publicKey)) continue
    const { node, commonName } = identityOf(certificate)
    // Under another name the file is a copy.
    if (node !== null && fileNameOf(node) === name) nodes.set(node, hostsOf(certificate))
    else if (node === null && commonName === name) clients.push(name)
  }
  return { nodes, clients }
}

function fileNameOf(node: string): string {
  return node === anyNode ? 'nodes' : node
}

function parse(text: string): X509Certificate | null {
  try {
    return new X509Certificate(text)
  } catch {
    return null
  }
}

/** The names and addresses for which a certificate is valid. */
function hostsOf({ subjectAltName = '' }: X509Certificate): string[] {
  return [...subjectAltName.matchAll(/(?:DNS|IP Address):([^,]+)/g)].map(([, host]) => host!)
}

/** @throws StrettoError BAD_REQUEST if a certificate that would be kept is missing a name or an address of its node */
async function requireHosts(directory: string, nodes: CertificateOrders['nodes']): Promise<void> {
  for (const [id, hosts] of nodes) {
    const stored = await readStored(directory, fileNameOf(id))
    if (stored === null) continue
    const certificate = new X509Certificate(stored.cert)
    const missing = hosts.filter(
      host =>
        (isIP(host) === 0 ? certificate.checkHost(host.replace('*', 'any')) : certificate.checkIP(host)) === undefined
    )
    if (missing.length === 0) continue
    const { cert } = tlsFilesIn(directory, fileNameOf(id))
    throw badRequest(`${cert} is not valid for ${missing.join(', ')}: add --renew to issue all certificates again`)
  }
}

function validity(days: number): { readonly notBefore: Date; readonly notAfter: Date } {
  const now = Date.now()
  return { notBefore: new Date(now - backdatedMs), notAfter: new Date(now + days * dayMs) }
}

/** Null if neither file exists. */
async function readStored(directory: string, name: string): Promise<IssuedCertificate | null> {
  const [cert, key] = await Promise.all(['crt', 'key'].map(type => readIfExists(join(directory, `${name}.${type}`))))
  if (cert == null && key == null) return null
  if (cert != null && key != null) return { cert, key }
  const missing = `${name}.${cert == null ? 'crt' : 'key'}`
  throw badRequest(
    `${directory} is missing ${missing}, which belongs to the other file of this name: put it there, or use another directory`
  )
}

async function readIfExists(file: string): Promise<string | null> {
  try {
    return pemOf(await readFile(file))
  } catch (error) {
    if (isError(error) && 'code' in error && error.code === 'ENOENT') return null
    throw error
  }
}

async function store(
  directory: string,
  name: string,
  kind: StoredCertificate['kind'],
  { cert, key }: IssuedCertificate,
  isNew: boolean
): Promise<StoredCertificate> {
  const files = tlsFilesIn(directory, name)
  if (isNew) {
    await replaceFile(files.key, key, 0o600)
    await replaceFile(files.cert, cert, 0o644)
  }
  const expires = new Date(new X509Certificate(cert).validTo).toISOString()
  return { name, kind, cert: files.cert, key: files.key, expires, isNew }
}

/**
 * Replaces a file atomically, so that a running node never reads half of it. It keeps its owner and mode. A new file
 * that root creates is given to the owner of the directory, because the node that reads it seldom runs as root.
 */
async function replaceFile(file: string, text: string, newMode: number): Promise<void> {
  const part = `${file}.part`
  const replaced = await stat(file).catch(() => null)
  const { uid, gid } = replaced ?? (await stat(dirname(file)))
  await writeFile(part, text, { mode: 0o600 })
  if (process.getuid?.() === 0) await chown(part, uid, gid)
  await chmod(part, replaced === null ? newMode : replaced.mode & 0o777)
  await rename(part, file)
}

function badRequest(text: string): StrettoError {
  return new StrettoError('BAD_REQUEST', text, { fate: 'not-applied' })
}
