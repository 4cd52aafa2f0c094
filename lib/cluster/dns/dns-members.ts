// Reads the members of a cluster from DNS.
//
// Each address of the name is a member: 10.0.0.1 is the member 10-0-0-1. SRV records name members and ports
// instead, so that `n1.db.example` is the member n1. But platforms also publish SRV records that were never
// requested: CoreDNS has one for each port of a service, and kube-dns has some with port 0. So SRV records are used
// only if their ports show that they describe the nodes (`areOurs`), or if the name has no addresses.
import type { RecordWithTtl, SrvRecord } from 'node:dns'
import { formatAddress } from '../../options/address.ts'
import type { DnsCluster } from '../../options/dns-cluster.ts'
import type { NodeId } from '../../raft/types.ts'
import { addressesInHosts, type DnsResolver, fullNamesOf, hostsFileOrder, SystemResolver } from './system-resolver.ts'

export type { DnsResolver }

export interface FoundMember {
  readonly id: NodeId
  readonly address: string
}

export interface DnsAnswer {
  /** In the order of their ids: n2 is before n10. */
  readonly members: readonly FoundMember[]
  /** How long caches may repeat this answer, in milliseconds. */
  readonly ttlMs: number
  /** The name has SRV records with a port, whether or not the members come from them. */
  readonly hasServices: boolean
  /** The answer is for a later name of the search list. The intended name may just have no records yet. */
  readonly isFallback?: boolean
}

/**
 * Some servers never answer a certain type of query, such as SRV. A query that has never succeeded, and has failed for
 * this long, counts as having no records.
 */
const failureMsMax = 30_000
/** Platforms publish a changed record within about this time; caches add the time to live. */
const publishMs = 3_000
/**
 * A node does not wait for a longer time to live to pass. No platform could deploy with records that are cached for so
 * long, so they are either static, or not cached at all, like those of Docker with their 600 s.
 */
const ttlMsMax = 60_000
/** The time to live that is assumed if the query for it fails. It is the default of Kubernetes. */
const unknownTtlMs = 30_000
export const noAnswer: DnsAnswer = { members: [], ttlMs: 0, hasServices: false }

/** Tracks whether the answers of DNS are new enough to list every node that was running at the time `since`. */
export interface DnsFreshness {
  readonly since: number
  /** When all older answers will have left the caches. The first answer after `publishMs` sets it. */
  readonly currentAt: number | null
  readonly isCurrent: boolean
}

export function beginFreshness(now: number): DnsFreshness {
  return { since: now, currentAt: null, isCurrent: false }
}

/** An answer may come from a cache that was filled earlier. Once its time to live has passed, all answers are newer. */
export function freshnessAfter(freshness: DnsFreshness, { ttlMs }: DnsAnswer, now: number): DnsFreshness {
  if (now - freshness.since < publishMs) return freshness
  const currentAt = freshness.currentAt ?? now + (ttlMs > ttlMsMax ? 0 : ttlMs)
  return { ...freshness, currentAt, isCurrent: now >= currentAt }
}

/** The members that DNS has for a name. */
export class DnsMembers {
  readonly #cluster: DnsCluster
  readonly #resolver: DnsResolver
  readonly #failureMs: number
  readonly #now: () => number
  /** For each name and kind of query, when it failed first; infinite once it has been answered. */
  readonly #failingSince = new Map<string, number>()

  constructor(
    cluster: DnsCluster,
    resolver: DnsResolver = new SystemResolver(),
    failureMs = failureMsMax,
    now = (): number => performance.now()
  ) {
    this.#cluster = cluster
    this.#resolver = resolver
    this.#failureMs = failureMs
    this.#now = now
  }

  /**
   * Resolves the name, starting at the beginning of the search list each time. Rejects if a query fails, because some
   * members could then be missing or have other ids.
   */
  async read(): Promise<DnsAnswer> {
    const { host, port } = this.#cluster
    const members = this.#inHosts(host).map(address => memberAt(address, port))
    if (members.length === 0) return this.#search()
    const listed = { ...noAnswer, members: members.toSorted(byId) }
    if (hostsFileOrder(this.#resolver.sources) === 'before DNS') return listed
    const answer = await this.#search().catch(() => noAnswer)
    return answer.members.length > 0 ? answer : listed
  }

  /** The addresses of the host of an SRV record. */
  async addressesOf(host: string): Promise<string[]> {
    const listed = this.#inHosts(host)
    return listed.length > 0 ? listed : (await this.#addresses(host, 'hosts')).map(({ address }) => address)
  }

  /** Rejects the queries in progress, which would keep the process alive. */
  cancel(): void {
    this.#resolver.cancel()
  }

  #inHosts(host: string): string[] {
    const { hosts, sources } = this.#resolver
    return isServiceName(host) || hostsFileOrder(sources) === 'never' ? [] : addressesInHosts(host, hosts)
  }

  /** Walks the search list as the C library does. */
  async #search(): Promise<DnsAnswer> {
    const { host } = this.#cluster
    let failure: Error | null = null
    let isListGivenUp = false
    for (const [at, name] of fullNamesOf(host, this.#resolver.configuration).entries()) {
      if (isListGivenUp && name !== host) continue
      try {
        const answer = await this.#readName(name)
        if (answer.members.length > 0) return { ...answer, members: answer.members.toSorted(byId), isFallback: at > 0 }
      } catch (error) {
        const { code } = error as NodeJS.ErrnoException
        if (code === 'ECANCELLED') throw error
        failure ??= error as Error
        // Servers often refuse the names of the search list that are not theirs.
        if (code !== 'ESERVFAIL' && code !== 'EREFUSED') isListGivenUp = true
      }
    }
    if (failure !== null) throw failure
    return noAnswer
  }

  async #readName(name: string): Promise<DnsAnswer> {
    let services = await this.#services(name)
    // Do not ask for the addresses of a service name, because a wildcard record could answer with unrelated ones.
    if (isServiceName(name)) return this.#answerOf(services)
    if (name.startsWith('_') && services.length > 0) return this.#answerOf(services)
    if (areOurs(services, this.#cluster)) return this.#answerOf(services)
    const addresses = await this.#addresses(name)
    // The records may have appeared between the two queries, so ask for the SRV records again.
    if (services.length === 0 && addresses.length > 0) services = await this.#services(name)
    if (addresses.length === 0 || areOurs(services, this.#cluster)) return this.#answerOf(services)
    const members = addresses.map(({ address }) => memberAt(address, this.#cluster.port))
    return { members, ttlMs: ttlMsOf(addresses), hasServices: services.length > 0 }
  }

  /** Uses IPv6 addresses only if there are none of IPv4, because a node that has both would count as two members. */
  async #addresses(name: string, group = name): Promise<RecordWithTtl[]> {
    const [four, six] = await Promise.all([
      this.#records(`A ${group}`, this.#resolver.resolve4(name, { ttl: true })),
      this.#records(`AAAA ${group}`, this.#resolver.resolve6(name, { ttl: true }))
    ])
    return four.length > 0 ? four : six
  }

  async #services(name: string): Promise<SrvRecord[]> {
    const records = await this.#records(`SRV ${name}`, this.#resolver.resolveSrv(name))
    return records
      .map(record => ({ ...record, name: record.name.replace(/\.$/, '') }))
      .filter(record => record.port !== 0 && record.name !== '')
  }

  async #answerOf(services: readonly SrvRecord[]): Promise<DnsAnswer> {
    if (services.length === 0) return noAnswer
    const own = this.#cluster.statedPort ?? this.#cluster.port
    const preferred = services.toSorted((a, b) => Number(a.port === own) - Number(b.port === own) || b.port - a.port)
    // The map keeps the last record of each host. That is the one with the port of the cluster, or else the lowest
    // port.
    const members = [...new Map(preferred.map(record => [record.name, record])).values()].map(({ name, port }) => ({
      id: name.split('.')[0]!.toLowerCase(),
      address: formatAddress({ host: name, port })
    }))
    // Node.js does not report the TTL of SRV records. Platforms give the addresses of their hosts the same TTL.
    const ttlMs = await this.#addresses(services[0]!.name, 'hosts').then(ttlMsOf, () => unknownTtlMs)
    return { members, ttlMs, hasServices: true }
  }

  async #records<T>(query: string, records: Promise<T[]>): Promise<T[]> {
    let found: T[] = []
    try {
      found = await records
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException
      if (code === 'ECANCELLED') throw error
      // A name of the search list may be too long to exist.
      if (code !== 'ENODATA' && code !== 'ENOTFOUND' && code !== 'EBADNAME') {
        const since = this.#failingSince.get(query) ?? this.#now()
        this.#failingSince.set(query, since)
        if (this.#now() - since < this.#failureMs) throw error
        return []
      }
    }
    this.#failingSince.set(query, Number.POSITIVE_INFINITY)
    return found
  }
}

/** Whether the name begins with the labels of a service, as _stretto._tcp.db.example does. */
function isServiceName(name: string): boolean {
  return /^_[^.]+\._/.test(name)
}

/** Whether the SRV records of a name without service labels describe the nodes, and not other ports of their hosts. */
function areOurs(services: readonly SrvRecord[], { port, statedPort }: DnsCluster): boolean {
  const ports = new Set(services.map(record => record.port))
  if (ports.has(statedPort ?? port)) return true
  const hasOneForEachHost = new Set(services.map(({ name }) => name)).size === services.length
  // If each host has a single record, a scheduler has probably assigned that port to the node. But if the option states
  // a port, and all hosts share another one, the records describe another service.
  return hasOneForEachHost && ports.size > (statedPort === null ? 0 : 1)
}

function ttlMsOf(records: readonly RecordWithTtl[]): number {
  return Math.max(0, ...records.map(({ ttl }) => ttl)) * 1_000
}

/** Turns 10.0.0.1 into 10-0-0-1. Kubernetes names the pods of a headless service in the same way. */
export function idOfAddress(address: string): NodeId {
  return address.replaceAll(/[.:]+/g, '-').replaceAll(/^-|-$/g, '')
}

export function memberAt(host: string, port: number): FoundMember {
  return { id: idOfAddress(host), address: formatAddress({ host, port }) }
}

function byId(a: FoundMember, b: FoundMember): number {
  return a.id.localeCompare(b.id, 'en', { numeric: true })
}
