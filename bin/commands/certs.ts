// `stretto certs`: creates a CA, and certificates for nodes and clients.
import type { Command } from 'commander'
import { UsageError } from '../../lib/base/errors/usage-error.ts'
import type { StoredCertificate } from '../../lib/network/tls/directory.ts'
import { ownHosts } from '../../lib/network/tls/files.ts'
import { anyNode } from '../../lib/network/tls/identity.ts'
import { parseAddress } from '../../lib/options/address.ts'
import { parseCluster } from '../../lib/options/cluster-options.ts'
import { domainOf, isInDns, parseDnsCluster } from '../../lib/options/dns-cluster.ts'
import { listOf } from '../../lib/options/option-value.ts'
import { readHostName } from '../../lib/options/options.ts'
import { parseWholeNumber } from '../support/options/client-options.ts'
import { addOutputOption, type OfflineOptions, runOffline } from '../support/options/offline-options.ts'
import { formatText, outputOf, printJson, printLine, printTable } from '../support/output/print.ts'

interface CertsOptions extends OfflineOptions {
  readonly dir: string
  readonly cluster: string
  readonly allowHost?: string
  readonly client: string
  readonly days: string
  readonly renew?: boolean
}

/** Public authorities issue no longer ones; a private one may. */
const daysMax = 3_650

export function certs(command: Command): void {
  command
    .option('--dir <dir>', 'directory of the certificates', 'certs')
    .option(
      '--cluster <list>',
      'nodes, as for start: n1=host:port,... or dns:NAME for one certificate that serves all',
      'n1=127.0.0.1:7001,n2=127.0.0.1:7002,n3=127.0.0.1:7003'
    )
    .option('--allow-host <names>', 'additional host names of the nodes, comma-separated')
    .option('--client <names>', 'names of clients, comma-separated', 'client')
    .option('--days <n>', 'days for which the certificates are valid', '365')
    .option('--renew', 'reissue all certificates in the directory with the same CA')
  addOutputOption(command)
  command.addHelpText(
    'after',
    `
Copy ca.crt and the two files of a node to that node, and start it with
  stretto start --tls-cert n1.crt --tls-key n1.key --tls-ca ca.crt ...
Keep ca.key in a safe place: anyone who has it can issue node certificates. Running nodes load new files automatically.`
  )
  command.action(runCerts)
}

async function runCerts(options: CertsOptions, command: Command): Promise<void> {
  const days = parseWholeNumber('--days', options.days, 1)
  if (days > daysMax) throw new UsageError(`--days ${days} is too many: use at most ${daysMax}`)
  const more = listOf(options.allowHost).map(readHostName)
  const isGiven = (name: string): boolean => command.getOptionValueSource(name) !== 'default'
  const { renew = false } = options
  const { issuedIn, makeCertificates } = await import('../../lib/network/tls/directory.ts')
  const issued = await runOffline(() => issuedIn(options.dir))
  const nodes = new Map<string, readonly string[]>()
  const clients = new Set(isGiven('client') || !renew ? listOf(options.client) : [])
  const addNode = (id: string, hosts: readonly string[]): void => {
    nodes.set(id, [...new Set([...hosts, ...more, ...ownHosts])])
  }
  if (isGiven('cluster') || issued === null) {
    for (const [id, host] of hostsIn(options.cluster)) addNode(id, host)
  }
  // Without --cluster, a directory keeps the nodes that it has, with their names.
  if (renew || !isGiven('cluster')) {
    for (const [id, hosts] of issued?.nodes ?? []) if (!nodes.has(id)) addNode(id, hosts)
  }
  if (renew) for (const name of issued?.clients ?? []) clients.add(name)
  if (renew && nodes.size + clients.size === 0) {
    throw new UsageError(
      `the CA in ${options.dir} has issued no certificate of a node or client there: name them with --cluster and --client`
    )
  }
  const orders = { nodes, clients: [...clients], days, renew }
  const made = await runOffline(() => makeCertificates(options.dir, orders))
  const skipped = renew ? (issued?.others ?? []).filter(file => !made.some(({ cert }) => cert === file)) : []
  if (skipped.length > 0) {
    const reason = 'they are copies, or this command has not issued them with this CA'
    process.stderr.write(
      `${formatText(`warning: these files were not renewed, because ${reason}: ${skipped.join(', ')}`)}\n`
    )
  }
  if (outputOf(options) === 'json') for (const certificate of made) printJson(certificate)
  else await printCertificates(made)
}

function hostsIn(cluster: string): [string, readonly string[]][] {
  if (!isInDns(cluster))
    return [...(parseCluster(cluster) ?? [])].map(([id, address]) => [id, [parseAddress(address).host]])
  const name = domainOf(parseDnsCluster(cluster))
  return [[anyNode, [name, `*.${name}`]]]
}

async function printCertificates(made: readonly StoredCertificate[]): Promise<void> {
  const rows = made.map(({ name, kind, cert, key, expires, isNew }) => {
    return [name, kind, cert, key, expires.slice(0, 10), isNew ? 'new' : 'kept']
  })
  await printTable(['name', 'for', 'certificate', 'private key', 'valid until', ''], rows)
  const { cert } = made[0]!
  const client = made.find(({ kind }) => kind === 'client')
  const own = client === undefined ? '' : ` STRETTO_TLS_CERT=${client.cert} STRETTO_TLS_KEY=${client.key}`
  printLine(formatText(`clients: export STRETTO_TLS_CA=${cert}${own}`))
}
