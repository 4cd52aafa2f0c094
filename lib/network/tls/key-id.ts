// Recognises certificates that their CA has signed, but that name another key id than that of the CA. OpenSSL finds no
// issuer for such a certificate, and reports that with the same code as for a certificate of another CA.
import type { X509Certificate } from 'node:crypto'
import { readableCertificates } from './pem.ts'

/** The cause and the remedy, as the end of a sentence about the certificate. */
export const wrongKeyIdText =
  "names a wrong key id for its CA, which is a fault of 'stretto certs' in 0.3.0: run 'stretto certs --renew' with this release, and use the new files"

/** Whether one of the CA certificates in the PEM text `ca` has signed the certificate under another key id. */
export function hasWrongKeyId(certificate: X509Certificate, ca: string): boolean {
  const signers = readableCertificates(ca).filter(authority => authority.ca && isSignedBy(certificate, authority))
  return signers.length > 0 && !signers.some(authority => certificate.checkIssued(authority))
}

/** Compares the name and checks the signature. Unlike `checkIssued`, this ignores the key id. */
export function isSignedBy(certificate: X509Certificate, authority: X509Certificate): boolean {
  return certificate.issuer === authority.subject && certificate.verify(authority.publicKey)
}
