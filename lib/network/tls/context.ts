// The settings of every TLS connection that stretto opens or accepts.
//
// Node takes each setting that is left out from the process, which belongs to the application. An application may have
// weakened those defaults for some other service, so this module states every setting on which a guard relies.
import { X509Certificate } from 'node:crypto'
import { isIP } from 'node:net'
import tls, { type ConnectionOptions, type SecureContext, type SecureContextOptions } from 'node:tls'
import { refuseInput } from '../../base/errors/errors.ts'
import { errorText } from '../../base/errors/usage-error.ts'
import { type PemTexts, readableCertificates } from './pem.ts'

/** The extended key usages of servers and of clients, RFC 5280. */
export const serverAuth = '1.3.6.1.5.5.7.3.1'
export const clientAuth = '1.3.6.1.5.5.7.3.2'

/** The options for a server or a secure context. Without `ca`, the CAs are those that the process trusts. */
export function contextOptions({ cert, key, ca }: PemTexts): SecureContextOptions {
  return { cert, key, ca: ca && withIntermediateAnchors(ca), minVersion: 'TLSv1.2', ...strongCiphers() }
}

/** @throws StrettoError BAD_REQUEST if OpenSSL refuses the texts, for example because the key is too short */
export function createContext(texts: PemTexts): SecureContext {
  try {
    return tls.createSecureContext(contextOptions(texts))
  } catch (error) {
    refuseInput(`the certificate cannot be used: ${errorText(error)}`)
  }
}

/**
 * The options with which a dial verifies the server, whatever NODE_TLS_REJECT_UNAUTHORIZED says.
 * @param isExpected - Whether the certificate, which a trusted CA has issued, is that of the server at `host`.
 */
export function verifyingOptions(isExpected = isIssuedForHost): ConnectionOptions {
  return {
    rejectUnauthorized: true,
    checkServerIdentity: (host, { raw }) => {
      const certificate = new X509Certificate(raw)
      return isExpected(certificate, host) ? undefined : otherNameError(certificate, host)
    }
  }
}

/** The options for a server whose CA the process trusts. */
export function defaultDialOptions(): ConnectionOptions {
  return { ...contextOptions({}), ...verifyingOptions() }
}

/** This does not use `tls.checkServerIdentity`, because an application can replace that function. */
export function isIssuedForHost(certificate: X509Certificate, host: string): boolean {
  const name = host.replace(/^\[(.*)\]$/, '$1').replace(/\.$/, '')
  if (isIP(name) !== 0) return certificate.checkIP(name) !== undefined
  // To OpenSSL, a dot at the beginning stands for all names of a domain.
  if (!/^[\w-][\w.-]*$/.test(name)) return false
  if (certificate.checkHost(name) !== undefined) return true
  // OpenSSL matches no wildcard with a name that has an underscore, as the names of containers may have.
  const wildcard = name.replace(/^[^.]+(?=\.[^.]+\.)/, '*')
  return certificate.checkHost(wildcard, { wildcards: false }) !== undefined
}

export function otherNameError({ subjectAltName, subject }: X509Certificate, host: string): Error {
  const reason = `it is valid for ${subjectAltName ?? JSON.stringify(subject)}, and not for ${host}`
  const error = new Error(`the certificate was issued for another name: ${reason}`)
  return Object.assign(error, { code: 'ERR_TLS_CERT_ALTNAME_INVALID', reason })
}

/** The ciphers that Node excludes by default. Some of them do not encrypt, or do not authenticate the server. */
const weakCiphers = ['aNULL', 'eNULL', 'EXPORT', 'DES', 'RC4', 'MD5', 'PSK', 'SRP'].map(name => `!${name}`)

/** The process may choose among the strong ciphers, as an operator does with --tls-cipher-list, but add no weak one. */
function strongCiphers(): Pick<SecureContextOptions, 'ciphers'> {
  const list = tls.DEFAULT_CIPHERS ?? ''
  // At the security level 0, OpenSSL accepts keys and signatures that can be forged.
  const entries = list.replaceAll('@SECLEVEL=0', '').split(':').filter(Boolean)
  const isOnlyTls13 = entries.length > 0 && entries.every(entry => /^!?TLS_/.test(entry))
  const missing = isOnlyTls13 ? [] : weakCiphers.filter(entry => !entries.includes(entry))
  if (list === '' || (missing.length === 0 && !list.includes('@SECLEVEL=0'))) return {}
  return { ciphers: [...(entries.length === 0 ? ['HIGH'] : entries), ...missing].join(':') }
}

/**
 * Makes each intermediate CA whose issuer is not in the file a trust anchor, so that it needs no root. The certificates
 * that it has issued are then accepted, and those of the root's other CAs are not.
 *
 * OpenSSL ends a chain at a certificate that is not self-signed only if that is marked as trusted, in the form that
 * `openssl x509 -addtrust` writes. Node's `allowPartialTrustChain` would do the same, but its servers ignore it.
 */
function withIntermediateAnchors(ca: string): string {
  const all = readableCertificates(ca)
  const anchors = all.filter(each => each.ca && !all.some(issuer => each.issuer === issuer.subject))
  // OpenSSL does not check the dates of a certificate that is marked, so an expired CA must not get the mark.
  const current = anchors.filter(({ validTo }) => Date.parse(validTo) >= Date.now())
  return current.map(markTrusted).join('') + ca
}

function markTrusted({ raw, keyUsage }: X509Certificate): string {
  // The mark overrides the extended key usage of the CA, so it must not name more than that does.
  const usages = [serverAuth, clientAuth].filter(usage => keyUsage?.includes(usage) ?? true)
  // In DER, the two object identifiers differ only in their last byte.
  const identifiers = usages.flatMap(usage => [0x06, 8, 0x2b, 6, 1, 5, 5, 7, 3, usage === serverAuth ? 1 : 2])
  const mark = Buffer.from([0x30, identifiers.length + 2, 0x30, identifiers.length, ...identifiers])
  const lines = Buffer.concat([raw, mark])
    .toString('base64')
    .replaceAll(/.{1,64}/g, '$&\n')
  return usages.length === 0 ? '' : `-----BEGIN TRUSTED CERTIFICATE-----\n${lines}-----END TRUSTED CERTIFICATE-----\n`
}
