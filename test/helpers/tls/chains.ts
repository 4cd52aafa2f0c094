// Certificates with intermediate CAs, which `stretto certs` does not create.
// oxlint-disable-next-line import/no-unassigned-import -- @peculiar/x509 needs this polyfill before it is loaded
import 'reflect-metadata/lite'
import { KeyObject, type webcrypto } from 'node:crypto'
import * as x509 from '@peculiar/x509'
import { validity } from './certificates.ts'

const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' }

export interface ChainLink {
  readonly cert: string
  readonly key: string
  readonly subject: string
  readonly keys: webcrypto.CryptoKeyPair
}

interface LinkTerms extends Partial<ReturnType<typeof validity>> {
  /** Without it, the certificate is self-signed. */
  readonly issuer?: ChainLink
  /** The certificate that this one renews with the same key. */
  readonly keyOf?: ChainLink
  /** The extended key usages, as object identifiers. Without them, the certificate may be used for anything. */
  readonly usages?: string[]
}

export function createCa(name: string, terms: LinkTerms = {}): Promise<ChainLink> {
  return create(name, terms, new x509.BasicConstraintsExtension(true, undefined, true))
}

/** A certificate of the node n1 at 127.0.0.1. */
export function createLeaf(issuer: ChainLink): Promise<ChainLink> {
  const names: x509.JsonGeneralName[] = [
    { type: 'ip', value: '127.0.0.1' },
    { type: 'url', value: 'stretto:node:n1' }
  ]
  return create('n1', { issuer }, new x509.SubjectAlternativeNameExtension(names))
}

async function create(name: string, terms: LinkTerms, kind: x509.Extension): Promise<ChainLink> {
  const { issuer, keyOf, usages, ...dates } = terms
  const keys = keyOf?.keys ?? (await crypto.subtle.generateKey(algorithm, true, ['sign', 'verify']))
  const { publicKey, privateKey } = keys
  const subject = `CN=${name}`
  const certificate = await x509.X509CertificateGenerator.create({
    subject,
    issuer: issuer?.subject ?? subject,
    ...validity(),
    ...dates,
    publicKey,
    signingKey: issuer?.keys.privateKey ?? privateKey,
    signingAlgorithm: algorithm,
    extensions: [
      kind,
      // The key ids let OpenSSL tell two CAs of the same name apart.
      await x509.SubjectKeyIdentifierExtension.create(publicKey),
      await x509.AuthorityKeyIdentifierExtension.create(issuer?.keys.publicKey ?? publicKey),
      ...(usages === undefined ? [] : [new x509.ExtendedKeyUsageExtension(usages)])
    ]
  })
  const key = KeyObject.from(privateKey).export({ type: 'pkcs8', format: 'pem' }).toString()
  return { cert: `${certificate.toString('pem')}\n`, key, subject, keys }
}
