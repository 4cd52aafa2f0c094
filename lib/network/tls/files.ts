// Where certificates lie: the files of a node or client, and how they are named in a directory of `stretto certs`.
import { join } from 'node:path'

/** Names of PEM files, or their contents. */
export interface TlsFiles {
  /** The certificate, followed by intermediate ones if there are any. */
  readonly cert: string
  readonly key: string
  /** The certificates of the authorities that have issued those of the nodes and clients. */
  readonly ca: string
}

/** Names under which a node is reached from its own machine. */
export const ownHosts = ['localhost', '127.0.0.1', '::1']

/** The files of a node or client in the directory. */
export function tlsFilesIn(directory: string, name: string): TlsFiles {
  return { cert: join(directory, `${name}.crt`), key: join(directory, `${name}.key`), ca: join(directory, 'ca.crt') }
}
