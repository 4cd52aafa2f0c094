// Reads `--cluster dns:NAME`, with which the members are found by DNS, so that all nodes can have the same options.
import { usageError } from '../base/errors/usage-error.ts'
import { parseAddress } from './address.ts'
import { parseOption } from './option-value.ts'

export interface DnsCluster {
  readonly host: string
  /** The port of members that are found by their addresses. */
  readonly port: number
  /** The port that the options state for this node, which identifies its SRV records; null if they state none. */
  readonly statedPort: number | null
  /** This many members create the cluster, and vote. */
  readonly members: number
  /** False if the id of this node comes from DNS, so that the node may choose another one. */
  readonly hasGivenId: boolean
}

const prefix = 'dns:'
const portDefault = 7001
const membersDefault = 3
const pattern = /^([\w.-]+?)(?::(\d+))?(?:\/(\d+))?$/

/**
 * Takes `dns:NAME` out of the option `cluster`.
 * @returns null if the option names no DNS name
 * @throws UsageError
 */
export function takeDnsCluster(values: Map<string, string>): DnsCluster | null {
  const text = values.get('cluster')?.trim()
  if (text === undefined || !isInDns(text)) return null
  values.delete('cluster')
  const cluster = parseDnsCluster(text)
  const ports = ['advertise', 'listen'].flatMap(name => {
    const address = values.get(name)
    return address === undefined ? [] : parseOption(name, address, parseAddress).port
  })
  return { ...cluster, statedPort: cluster.statedPort ?? ports[0] ?? null, hasGivenId: values.has('id') }
}

/** The name below which the hosts are: that of a service, such as _stretto._tcp.db.example, begins with its labels. */
export function domainOf({ host }: Pick<DnsCluster, 'host'>): string {
  return host.replace(/^(?:_[^.]+\.)+|\.$/g, '')
}

export function isInDns(cluster: string): boolean {
  return cluster.startsWith(prefix)
}

/** @throws UsageError */
export function parseDnsCluster(text: string): Omit<DnsCluster, 'hasGivenId'> {
  const match = pattern.exec(text.slice(prefix.length))
  if (match === null) {
    throw usageError`'${text}' in --cluster is not a name: write dns:NAME, dns:NAME:PORT or dns:NAME/MEMBERS`
  }
  const [, host, port, members = String(membersDefault)] = match
  const statedPort = port === undefined ? null : Number(port)
  if (statedPort !== null && (statedPort < 1 || statedPort > 65_535)) {
    throw usageError`'${text}' in --cluster has port ${statedPort}: use a port from 1 to 65535`
  }
  if (Number(members) < 1) throw usageError`'${text}' in --cluster asks for no voters: use 1 or more, such as /3`
  return { host: host!, port: statedPort ?? portDefault, statedPort, members: Number(members) }
}
