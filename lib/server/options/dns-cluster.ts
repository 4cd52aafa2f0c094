// `--cluster dns:NAME`: finds the members by DNS, so that all nodes can have the same options.
//
// SRV records name each member and its port: `n1.db.example` is the member n1. A name without them is asked for its
// addresses, and 10.0.0.1 is the member 10-0-0-1. Here a node finds its own id and address; `life-cycle/discovery.ts` decides
// which cluster it belongs to.
import { promises as dns } from 'node:dns'
import { existsSync } from 'node:fs'
import { hostname, networkInterfaces } from 'node:os'
import { join, resolve } from 'node:path'
import { setTimeout as pass } from 'node:timers/promises'
import { toPromise } from '../../base/process/to-promise.ts'
import { errorText, UsageError, usageError } from '../../base/usage-error.ts'
import type { NodeId } from '../../raft/types.ts'
import { FileSlots } from '../../storage/log/metadata/file-slots.ts'
import { readMetadata } from '../../storage/log/metadata/format.ts'
import { formatAddress, parseAddress } from './address.ts'

/** The part of a resolver of `node:dns` that is used. */
export type DnsResolver = Pick<dns.Resolver, 'resolveSrv' | 'resolve4' | 'resolve6'>

export interface DnsCluster {
  readonly host: string
  /** Of members that are found by their addresses. */
  readonly port: number
  /** So many members create the cluster, and vote. */
  readonly members: number
}

export interface FoundMember {
  readonly id: NodeId
  readonly address: string
}

export interface DnsClusterSources {
  /** Base of relative paths. */
  readonly directory: string
  /** Absent: that of the system. */
  readonly resolver?: DnsResolver
  /** What this node has found of itself since the start of the process; absent if the options are read only once. */
  readonly foundClusters?: Map<string, FoundMember>
  readonly pollMs?: number
  readonly timeoutMs?: number
}

const prefix = 'dns:'
const portDefault = 7001
const membersDefault = 3
/** A kind of query that has always failed for this time is one that these servers do not answer. */
const failureMsMax = 30_000
const pattern = /^([\w.-]+?)(?::(\d+))?(?:\/(\d+))?$/

/**
 * Replaces `dns:NAME` in the option `cluster`, and adds the id and the address of this node where they are not given. A node that has data
 * keeps its id. Resolves with the name; null if the option has none.
 * @throws UsageError if this node is not in DNS in time
 */
export async function resolveDnsCluster(
  values: Map<string, string>,
  sources: DnsClusterSources
): Promise<DnsCluster | null> {
  const text = values.get('cluster')?.trim()
  if (text === undefined || !isInDns(text)) return null
  const cluster = parseDnsCluster(text)
  values.delete('cluster')
  const { directory, foundClusters } = sources
  const given = ['id', 'listen', 'advertise'].map(name => values.get(name))
  const [named, listen, advertise] = given
  const held = await heldId(resolve(directory, values.get('data-dir') ?? `stretto-data/${named ?? ''}`))
  const id = named ?? held
  const asked = [text, ...given].join(' ')
  // At a reload, DNS may have changed.
  const self =
    foundClusters?.get(asked) ??
    (id !== undefined && advertise !== undefined
      ? { id, address: advertise }
      : await findSelf(cluster, values, id, held !== undefined, sources))
  foundClusters?.set(asked, self)
  values.set('id', self.id)
  if (advertise === undefined) values.set('advertise', self.address)
  if (listen === undefined) values.set('listen', self.address)
  return cluster
}

/** The name below which the hosts are: that of a service, such as _stretto._tcp.db.example, begins with its labels. */
export function domainOf({ host }: Pick<DnsCluster, 'host'>): string {
  return host.replace(/^(?:_[^.]+\.)+/, '')
}

export function isInDns(cluster: string): boolean {
  return cluster.startsWith(prefix)
}

/** @throws UsageError */
export function parseDnsCluster(text: string): DnsCluster {
  const match = pattern.exec(text.slice(prefix.length))
  if (match === null) {
    throw usageError`'${text}' in --cluster is not a name: write dns:NAME, dns:NAME:PORT or dns:NAME/MEMBERS`
  }
  const [, host, port = String(portDefault), members = String(membersDefault)] = match
  return { host: host!, port: Number(port), members: Number(members) }
}

/** The id of the node whose data are in the directory. A state directory proves less: it exists before the cluster id is durable. */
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

async function findSelf(
  cluster: DnsCluster,
  values: ReadonlyMap<string, string>,
  id: NodeId | undefined,
  isHeld: boolean,
  { resolver, pollMs = 1_000, timeoutMs = 300_000 }: DnsClusterSources
): Promise<FoundMember> {
  const members = new DnsMembers(cluster, resolver)
  const given = [values.get('advertise'), values.get('listen')]
  const end = performance.now() + timeoutMs
  for (;;) {
    let failure: unknown = null
    const found = await members.read().catch((error: unknown) => {
      failure = error
      return []
    })
    const own = found.find(member => member.id === id) ?? membersHere(found, given)[0]
    const isNamed = values.has('id')
    if (isNamed && found.length >= cluster.members && own?.id !== id && !isHeld) {
      const ids = found.map(each => each.id).join(', ')
      throw usageError`--id '${id!}' is not in --cluster, which lists ${ids}`
    }
    if (own !== undefined) return { ...own, id: id ?? own.id }
    if (performance.now() >= end) {
      const { host } = cluster
      if (failure !== null)
        throw new UsageError(`DNS does not answer for ${host} (${errorText(failure)}): check its servers`)
      const ids = found.map(each => each.id).join(', ') || 'none'
      throw usageError`none of the members in DNS for ${host} (${ids}) runs on this machine: add --advertise and --id`
    }
    await pass(pollMs)
  }
}

/** The members that DNS has for a name. */
export class DnsMembers {
  readonly #cluster: DnsCluster
  readonly #resolver: DnsResolver
  readonly #failureMs: number
  readonly #now: () => number
  readonly #since: number
  readonly #answered = new Set<keyof DnsResolver>()

  constructor(
    cluster: DnsCluster,
    resolver: DnsResolver = new dns.Resolver(),
    failureMs = failureMsMax,
    now = (): number => performance.now()
  ) {
    this.#cluster = cluster
    this.#resolver = resolver
    this.#failureMs = failureMs
    this.#now = now
    this.#since = now()
  }

  /** In the order of their ids: n2 is before n10. Rejects if a query fails: without its answer, some would be missing or have other ids. */
  async read(): Promise<FoundMember[]> {
    const { host, port } = this.#cluster
    const services = await this.#services()
    if (services.length > 0) return services.toSorted(byId)
    const [four, six] = await Promise.all([
      this.#records('resolve4', this.#resolver.resolve4(host)),
      this.#records('resolve6', this.#resolver.resolve6(host))
    ])
    // The servers may have begun to answer only now.
    const late = four.length + six.length > 0 ? await this.#services() : []
    if (late.length > 0) return late.toSorted(byId)
    // A node can have an address of each kind.
    const found = (four.length > 0 ? four : six).map(address => ({
      id: idOfAddress(address),
      address: formatAddress({ host: address, port })
    }))
    return found.toSorted(byId)
  }

  async #services(): Promise<FoundMember[]> {
    const services = await this.#records('resolveSrv', this.#resolver.resolveSrv(this.#cluster.host))
    return services.map(({ name, port }) => ({
      id: name.split('.')[0]!.toLowerCase(),
      address: formatAddress({ host: name.replace(/\.$/, ''), port })
    }))
  }

  async #records<T>(kind: keyof DnsResolver, records: Promise<T[]>): Promise<T[]> {
    try {
      const found = await records
      this.#answered.add(kind)
      return found
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException
      if (code === 'ENODATA' || code === 'ENOTFOUND') this.#answered.add(kind)
      else if (this.#answered.has(kind) || this.#now() - this.#since < this.#failureMs) throw error
      return []
    }
  }
}

/** Kubernetes names the pods of a headless service in the same way. */
function idOfAddress(address: string): NodeId {
  return address.replaceAll(/[.:]+/g, '-').replaceAll(/^-|-$/g, '')
}

function byId(a: FoundMember, b: FoundMember): number {
  return a.id.localeCompare(b.id, 'en', { numeric: true })
}

/** The members that run here: that of `--advertise` or `--listen`, else those with the name or an address of this machine. */
export function membersHere(members: readonly FoundMember[], given: readonly (string | undefined)[]): FoundMember[] {
  const addresses = new Set(given)
  const listed = members.find(({ address }) => addresses.has(address))
  if (listed !== undefined) return [listed]
  const own = new Set([hostname().split('.')[0]!.toLowerCase()])
  for (const each of Object.values(networkInterfaces()).flat())
    if (each !== undefined) own.add(each.address).add(idOfAddress(each.address))
  return members.filter(({ id, address }) => {
    const host = parseAddress(address).host.toLowerCase()
    return own.has(id) || own.has(host) || own.has(host.split('.')[0]!)
  })
}
