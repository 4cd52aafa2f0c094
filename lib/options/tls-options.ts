// The options `--tls-cert`, `--tls-key` and `--tls-ca` of a node: all three turn TLS on.

import { resolve } from 'node:path'
import { StrettoError } from '../base/errors/errors.ts'
import { optionNamed, optionText } from '../base/errors/option-text.ts'
import { UsageError, usageError } from '../base/errors/usage-error.ts'
import { readTlsFiles, type TlsCredentials } from '../network/tls/credentials.ts'
import type { TlsFiles } from '../network/tls/files.ts'
import { isPem } from '../network/tls/pem.ts'

export interface ServerTls {
  /** Absolute paths, which are read again when they change, or PEM that was given as a value. */
  readonly files: TlsFiles
  readonly credentials: TlsCredentials
}

export const tlsOptionTexts = [
  { name: 'tls-cert', placeholder: 'FILE', summary: 'certificate of this node (PEM); turns TLS on' },
  { name: 'tls-key', placeholder: 'FILE', summary: 'private key of that certificate' },
  { name: 'tls-ca', placeholder: 'FILE', summary: 'CA that has issued the certificates of nodes and clients' }
] as const

/**
 * Reads and checks the files; null if none is given.
 * @throws UsageError
 */
export async function readTls(
  values: ReadonlyMap<string, string>,
  directory: string,
  id: string | null
): Promise<ServerTls | null> {
  const [cert, key, ca] = tlsOptionTexts.map(({ name }) => values.get(name))
  if (cert === undefined && key === undefined && ca === undefined) return null
  if (cert === undefined || key === undefined || ca === undefined) {
    const missing = tlsOptionTexts.filter(({ name }) => !values.has(name)).map(({ name }) => optionNamed(name))
    throw usageError`TLS needs --tls-cert, --tls-key and --tls-ca: add ${missing.reduce((a, b) => optionText`${a} and ${b}`)}`
  }
  const sourceOf = (value: string): string => (isPem(value) ? value : resolve(directory, value))
  const files = { cert: sourceOf(cert), key: sourceOf(key), ca: sourceOf(ca) }
  try {
    return { files, credentials: await readTlsFiles(files, id) }
  } catch (error) {
    throw error instanceof StrettoError ? new UsageError(error.message) : error
  }
}
