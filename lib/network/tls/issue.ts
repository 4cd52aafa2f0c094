// Creates a CA, and issues certificates for nodes and clients. New keys are P-256: a handshake with
// RSA keys takes several times as long.
// oxlint-disable-next-line import/no-unassigned-import -- @peculiar/x509 needs this polyfill before it is loaded
import 'reflect-metadata/lite'
import { createPrivateKey, KeyObject, type webcrypto } from 'node:crypto'
import { isIP } from 'node:net'
import * as x509 from '@peculiar/x509'
import { nodeUri } from './identity.ts'

/** A certificate and its key, as PEM strings. */
export interface IssuedCertificate {
  readonly cert: string
  readonly key: string
}

export interface CertificateSubject {
  /** For a client: the name of its user. */
  readonly commonName: string
  /** The id of the node that the certificate is for; null for a client. */
  readonly node: string | null
  /** Names and IP addresses under which the node is reached. */
  readonly hosts: readonly string[]
  readonly notBefore: Date
  readonly notAfter: Date
}

type Validity = Pick<CertificateSubject, 'notBefore' | 'notAfter'>

/** The parameters of Web Crypto for importing a key and for signing with it. */
interface SigningAlgorithm {
  readonly name: string
  readonly namedCurve?: string
  readonly hash?: string
}

interface Issuer {
  readonly name: x509.Name
  readonly key: webcrypto.CryptoKey
  readonly signingAlgorithm: SigningAlgorithm
}

const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' }

/** By the names that OpenSSL has for the curves. */
const curveAlgorithms: Readonly<Record<string, SigningAlgorithm>> = {
  prime256v1: algorithm,
  secp384r1: { name: 'ECDSA', namedCurve: 'P-384', hash: 'SHA-384' },
  secp521r1: { name: 'ECDSA', namedCurve: 'P-521', hash: 'SHA-512' }
}

export async function createAuthority(validity: Validity): Promise<IssuedCertificate> {
  const { keyCertSign, cRLSign } = x509.KeyUsageFlags
  const extensions = [
    new x509.BasicConstraintsExtension(true, undefined, true),
    new x509.KeyUsagesExtension(keyCertSign | cRLSign, true)
  ]
  return createCertificate('stretto CA', validity, extensions, null)
}

/** How a CA with this private key signs; null if it is of a type that is not supported. */
export function signingAlgorithmOf({ asymmetricKeyType, asymmetricKeyDetails }: KeyObject): SigningAlgorithm | null {
  if (asymmetricKeyType === 'rsa') return { name: 'RSASSA-PKCS1-v1_5', hash: 'SHA-256' }
  if (asymmetricKeyType === 'ed25519') return { name: 'Ed25519' }
  return curveAlgorithms[asymmetricKeyDetails?.namedCurve ?? ''] ?? null
}

/**
 * A verifier finds the CA by the name and the key id in the certificate. Both are therefore copied from the certificate
 * of the CA: tools compute a key id in different ways.
 * @throws Error if `signingAlgorithmOf` does not support the key of `authority`
 */
export async function issueCertificate(
  authority: IssuedCertificate,
  subject: CertificateSubject
): Promise<IssuedCertificate> {
  const { commonName, node, hosts } = subject
  const issuer = new x509.X509Certificate(authority.cert)
  const keyId = issuer.getExtension(x509.SubjectKeyIdentifierExtension)?.keyId
  const privateKey = createPrivateKey(authority.key)
  const signingAlgorithm = signingAlgorithmOf(privateKey)
  if (signingAlgorithm === null) throw new Error('the type of the key of the CA is not supported')
  const pkcs8 = new Uint8Array(privateKey.export({ type: 'pkcs8', format: 'der' }))
  const key = await crypto.subtle.importKey('pkcs8', pkcs8, signingAlgorithm, false, ['sign'])
  const { serverAuth, clientAuth } = x509.ExtendedKeyUsage
  const names: x509.JsonGeneralName[] = hosts.map(value => ({ type: isIP(value) === 0 ? 'dns' : 'ip', value }))
  if (node !== null) names.unshift({ type: 'url', value: nodeUri(node) })
  const extensions = [
    new x509.BasicConstraintsExtension(false, undefined, true),
    new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
    new x509.ExtendedKeyUsageExtension(node === null ? [clientAuth] : [serverAuth, clientAuth]),
    ...(keyId === undefined ? [] : [new x509.AuthorityKeyIdentifierExtension(keyId)]),
    ...(names.length === 0 ? [] : [new x509.SubjectAlternativeNameExtension(names)])
  ]
  return createCertificate(commonName, subject, extensions, { name: issuer.subjectName, key, signingAlgorithm })
}

/** Creates a key and its certificate. Without an issuer, the certificate is self-signed. */
async function createCertificate(
  commonName: string,
  { notBefore, notAfter }: Validity,
  extensions: readonly x509.Extension[],
  issuer: Issuer | null
): Promise<IssuedCertificate> {
  const { publicKey, privateKey } = await crypto.subtle.generateKey(algorithm, true, ['sign', 'verify'])
  // In a plain string, the library would interpret quotes, backslashes and a leading `#`.
  const subject = new x509.Name([{ CN: [{ utf8String: commonName }] }])
  const certificate = await x509.X509CertificateGenerator.create({
    subject,
    issuer: issuer?.name ?? subject,
    notBefore,
    notAfter,
    publicKey,
    signingKey: issuer?.key ?? privateKey,
    signingAlgorithm: issuer?.signingAlgorithm ?? algorithm,
    extensions: [...extensions, await x509.SubjectKeyIdentifierExtension.create(publicKey)]
  })
  const key = KeyObject.from(privateKey).export({ type: 'pkcs8', format: 'pem' }).toString()
  return { cert: `${certificate.toString('pem')}\n`, key }
}
