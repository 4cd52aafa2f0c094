// The TLS options of a client. Their type needs none of Node's, which programs in a browser do not have.

/**
 * The TLS options of a client. Each of `ca`, `cert` and `key` is PEM, or the name of a file with it. The
 * client reads the files again for each connection, so it uses renewed certificates.
 */
export interface ClientTls {
  /** The authorities that have issued the certificates of the nodes. Default: those that Node trusts. */
  readonly ca?: string | Uint8Array | undefined
  /** The certificate of the client, whose common name is that of its user. */
  readonly cert?: string | Uint8Array | undefined
  /** The private key of `cert`. */
  readonly key?: string | Uint8Array | undefined
  /** The name that the certificates of the nodes must have. Default: the host that is dialled. */
  readonly serverName?: string | undefined
}
