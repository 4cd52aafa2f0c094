// Decides when a certificate stops working, which is when the first certificate of its chain expires.
import { X509Certificate } from 'node:crypto'
import { isSignedBy } from './key-id.ts'
import { readableCertificates } from './pem.ts'

export function expiryOf({ validTo }: X509Certificate): number {
  return Date.parse(validTo)
}

/**
 * Returns the certificate that expires first in the chain from `cert` to a CA in `ca`. If a CA and a certificate below
 * it end together, that is the CA. During a rotation there may be several chains, and the one that lasts longest
 * counts, because OpenSSL prefers an issuer that has not expired. Without a chain, returns the certificate itself.
 * @param cert - The certificate, followed by its intermediate certificates.
 */
export function firstToExpire(cert: string, ca: string): X509Certificate {
  const trusted = readableCertificates(ca)
  const intermediates = readableCertificates(cert).slice(1)
  const isAnchor = ({ raw, issuer, subject }: X509Certificate): boolean =>
    trusted.some(each => each.raw.equals(raw)) && (issuer === subject || !trusted.some(each => each.subject === issuer))
  const search = (certificate: X509Certificate, below: readonly X509Certificate[]): X509Certificate | undefined => {
    if (isAnchor(certificate)) return certificate
    const isIssuer = (each: X509Certificate): boolean => !below.includes(each) && isSignedBy(certificate, each)
    // OpenSSL uses an intermediate certificate only if no trusted CA is the issuer.
    const issuers = (trusted.some(isIssuer) ? trusted : intermediates).filter(isIssuer)
    const above = latestOf(issuers.flatMap(issuer => search(issuer, [...below, certificate]) ?? []))
    return above !== undefined && expiryOf(certificate) < expiryOf(above) ? certificate : above
  }
  const own = new X509Certificate(cert)
  return search(own, []) ?? own
}

/** Returns the certificate that expires last. */
export function latestOf(certificates: readonly X509Certificate[]): X509Certificate | undefined {
  return certificates.toSorted((a, b) => expiryOf(b) - expiryOf(a))[0]
}
