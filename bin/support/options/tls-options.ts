// The TLS options of the commands that connect to a cluster.
import type { Command } from 'commander'
import { UsageError } from '../../../lib/base/errors/usage-error.ts'
import type { ClientTls } from '../../../lib/network/tls/client-tls.ts'
import type { ClientDialTerms } from '../../../lib/network/tls/dial.ts'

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

/** How a command names these options and reports their faults. */
export const commandTlsTerms: ClientDialTerms = {
  names: { cert: '--tls-cert', key: '--tls-key', ca: '--tls-ca' },
  warn: text => void process.stderr.write(`${text}\n`),
  refuse: text => {
    throw new UsageError(text)
  }
}

/** The option `tls` of a client, which reads the files itself; undefined if none is given. */
export function clientTlsOf({ tlsCa: ca, tlsCert: cert, tlsKey: key }: TlsOptions): ClientTls | undefined {
  return ca === undefined && cert === undefined && key === undefined ? undefined : { ca, cert, key }
}
