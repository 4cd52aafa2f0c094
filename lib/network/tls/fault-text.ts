// Explains why TLS failed: one clause for each error of OpenSSL that an operator can cause.

const otherAuthority = 'was issued by another CA'
/** This fits programs and commands, whether or not they have named a CA. */
const trustAdvice = 'add that CA to the trusted ones (--tls-ca for a command, tls.ca in a program)'

/** What is wrong with a certificate that was not accepted, as the end of a sentence about it. */
export function certificateFault(code: string): string {
  switch (code) {
    case 'CERT_HAS_EXPIRED':
      return 'has expired'
    case 'CERT_NOT_YET_VALID':
      return 'is not valid yet: compare the clocks of the machines'
    case 'INVALID_PURPOSE':
      return 'was issued for another purpose: a node needs serverAuth and clientAuth, a client clientAuth'
    case 'CERT_REVOKED':
      return 'has been revoked'
    // Node has this one code for all the newer errors of OpenSSL.
    case 'UNSPECIFIED':
      return "violates a name constraint of its CA, or another rule of OpenSSL: 'openssl verify' shows which"
    case 'UNABLE_TO_GET_ISSUER_CERT':
      return 'has a chain that ends at an intermediate CA: renew that CA if it has expired, or trust its root too'
    case 'CERT_SIGNATURE_FAILURE':
    case 'DEPTH_ZERO_SELF_SIGNED_CERT':
    case 'SELF_SIGNED_CERT_IN_CHAIN':
    case 'UNABLE_TO_GET_ISSUER_CERT_LOCALLY':
    case 'UNABLE_TO_VERIFY_LEAF_SIGNATURE':
      return otherAuthority
    default:
      return `is not accepted (${code})`
  }
}

/** OpenSSL reports these codes for the certificate itself, and for each of its CAs. */
export function isAboutValidity(code: string): boolean {
  return code === 'CERT_HAS_EXPIRED' || code === 'CERT_NOT_YET_VALID'
}

/** Whether the code says that no trusted CA has issued a certificate. */
export function isUnknownIssuer(code: string): boolean {
  return certificateFault(code) === otherAuthority
}

interface DialFault {
  /** What the other side speaks, or that one side does not accept the other, or has no place for it now. */
  readonly kind: 'speaks-tls' | 'speaks-plaintext' | 'refused' | 'full'
  /** One sentence. */
  readonly text: string
}

interface TlsError extends Error {
  readonly code?: string
  readonly reason?: string
}

/**
 * Explains why a connection to `address` could not be opened; null if the error has nothing to do with TLS. Dialling
 * again cannot help before somebody changes a configuration.
 */
export function dialFault(error: TlsError, address: string): DialFault | null {
  const { code = '', message } = error
  if (/wrong version number|packet length too long/.test(message)) {
    const text = `${address} speaks plaintext: write ws://${address}, or start its nodes with --tls-cert`
    return { kind: 'speaks-plaintext', text }
  }
  const its = `the certificate of ${address}`
  const reason = error.reason ?? message
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID') {
    return { kind: 'refused', text: `${its} was issued for another name: ${reason}` }
  }
  if (code === 'UNSPECIFIED' || /^(?:CERT|INVALID|DEPTH_ZERO|SELF_SIGNED|UNABLE_TO|PATH_LENGTH)_[A-Z_]+$/.test(code)) {
    const whose = isAboutValidity(code) ? `${its}, or that of its CA,` : its
    const advice = isUnknownIssuer(code) ? `: ${trustAdvice}` : ''
    // The server has shown only its own certificate, whose issuer may well be a CA below the trusted one.
    const chain = code === 'UNABLE_TO_VERIFY_LEAF_SIGNATURE' ? ', or give the node its intermediate certificates' : ''
    return { kind: 'refused', text: `${whose} ${certificateFault(code)}${advice}${chain}` }
  }
  if (/alert protocol version|alert handshake failure|unsupported protocol/.test(message))
    return { kind: 'refused', text: `${address} refuses TLS: it must offer TLS 1.2 or later with a strong cipher` }
  return code.startsWith('ERR_SSL_') ? { kind: 'refused', text: `${address} refuses TLS: ${reason}` } : null
}
