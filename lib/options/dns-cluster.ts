// `--cluster dns:NAME`: finds the members by DNS, so that all nodes can have the same options.
//
// This module reads the option and completes the id and the address of the node. `dns-members.ts` reads the records,
// and `life-cycle/discovery.ts` decides which cluster the node belongs to.
import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { toPromise } from '../base/process/to-promise.ts'
import { usageError } from '../base/usage-error.ts'
import type { DnsCluster, FoundMember } from '../cluster/dns/dns-members.ts'
import { findOwnRecord, type OwnRecordSources } from '../cluster/dns/own-record.ts'
import type { NodeId } from '../raft/types.ts'
import { FileSlots } from '../storage/log/metadata/file-slots.ts'
import { readMetadata } from '../storage/log/metadata/format.ts'
import { parseAddress } from './address.ts'
import { parseOption } from './option-value.ts'

export interface DnsClusterSources extends OwnRecordSources {
  /** The base of relative paths. */
  readonly directory: string
  /**
   * What this node has found out about itself since the start of the process; absent if the options are read only once.
   */
  readonly foundClusters?: Map<string, FoundMember>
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

/**
 * The id and the address of this node, from its options, its data and DNS. A node that has data keeps its id.
 * @throws UsageError if this node cannot be found in time
 */
export async function findSelf(
  cluster: DnsCluster,
  values: ReadonlyMap<string, string>,
  sources: DnsClusterSources,
  waits: (reason: string) => Promise<void>
): Promise<FoundMember> {
  const { directory, foundClusters } = sources
  const [named, listen, advertise] = ['id', 'listen', 'advertise'].map(name => values.get(name))
  const held = await heldId(resolve(directory, values.get('data-dir') ?? `stretto-data/${named ?? ''}`))
  const id = named ?? held
  const hints = { id, isHeld: held !== undefined, addresses: [advertise, listen].filter(text => text !== undefined) }
  const asked = JSON.stringify([cluster, named, listen, advertise])
  // At a reload, DNS may have changed.
  const self =
    foundClusters?.get(asked) ??
    (id !== undefined && advertise !== undefined
      ? { id, address: advertise }
      : await findOwnRecord(cluster, hints, sources, waits))
  foundClusters?.set(asked, self)
  return self
}

/** The options with the id of this node, and with its address where they give none. */
export function withSelf(values: ReadonlyMap<string, string>, { id, address }: FoundMember): Map<string, string> {
  return new Map([['advertise', address], ['listen', address], ...values, ['id', id]])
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

/**
 * The id of the node whose data are in the directory.
 * A state directory proves less: it exists before the cluster id is durable.
 */
export async function heldId(dataDir: string): Promise<NodeId | undefined> {
  const path = join(dataDir, 'memory')
  // Reading the slots would create them.
  if (!existsSync(path)) return undefined
  try {
    const file = new FileSlots(path)
    const slots = await toPromise<readonly (Uint8Array | null)[]>(done => file.read(done))
    await toPromise(done => file.close(done))
    for (const slot of slots) {
      const content = slot === null ? null : readMetadata(slot)
      if (content !== null && content !== 'newer' && content.metadata.clusterId !== null) return content.metadata.id
    }
  } catch {
    // The start of the node reports it.
  }
  return undefined
}
