// The TLS options of the commands that connect to a cluster.
import { readFileSync } from 'node:fs'
import type { Command } from 'commander'
import { errorText, UsageError } from '../../lib/base/usage-error.ts'
import type { ClientTls } from '../../lib/network/tls/client-tls.ts'
import { isPem, pemInValue, pemOf } from '../../lib/network/tls/pem.ts'

export interface TlsOptions {
  readonly tlsCa?: string
  readonly tlsCert?: string
  readonly tlsKey?: string
}

export function addTlsOptions(command: Command): void {
  command
    .option('--tls-ca <file>', 'CA that has issued the certificates of the nodes (PEM); implies wss://')
    .option('--tls-cert <file>', 'certificate of this client')
    .option('--tls-key <file>', 'private key of that certificate')
}

/** Returns the variables that pass the TLS options to a child process. */
export function tlsEnvironment({ tlsCa, tlsCert, tlsKey }: TlsOptions): Readonly<Record<string, string>> {
  const variables = { STRETTO_TLS_CA: tlsCa, STRETTO_TLS_CERT: tlsCert, STRETTO_TLS_KEY: tlsKey }
  return Object.fromEntries(
    Object.entries(variables).filter((entry): entry is [string, string] => entry[1] !== undefined)
  )
}

export function tlsOptionsIn(environment: NodeJS.ProcessEnv): TlsOptions {
  const { STRETTO_TLS_CA: tlsCa, STRETTO_TLS_CERT: tlsCert, STRETTO_TLS_KEY: tlsKey } = environment
  return { ...(tlsCa && { tlsCa }), ...(tlsCert && { tlsCert }), ...(tlsKey && { tlsKey }) }
}

/**
 * The contents of the files; undefined if none is given.
 * @throws UsageError
 */
export function readTlsOptions({ tlsCa, tlsCert, tlsKey }: TlsOptions): ClientTls | undefined {
  if (tlsCa === undefined && tlsCert === undefined && tlsKey === undefined) return undefined
  if ((tlsCert === undefined) !== (tlsKey === undefined))
    throw new UsageError('--tls-cert and --tls-key must be used together')
  return {
    ca: readPemFile('--tls-ca', tlsCa),
    cert: readPemFile('--tls-cert', tlsCert),
    key: readPemFile('--tls-key', tlsKey)
  }
}

/** `option` names the file for errors. @throws UsageError */
export function readPemFile(option: string, file: string | undefined): string | undefined {
  if (file === undefined) return undefined
  if (isPem(file)) return pemInValue(file)
  let text: string
  try {
    text = pemOf(readFileSync(file))
  } catch (error) {
    throw new UsageError(`cannot read the file of ${option}: ${errorText(error)}`)
  }
  if (isPem(text)) return text
  throw new UsageError(`the file of ${option}, ${file}, is not in PEM format`)
}
