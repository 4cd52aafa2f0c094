// What a node without a cluster concludes from its options, DNS and the answers of the other nodes. Everything here is a
// function of its arguments: discovery returns a plan, and changes no option.
import { goneAfterMs } from '../../network/bootstrap-contacts.ts'
import { type BootstrapPlan, type BootstrapSurvey, laterInit } from '../../network/bootstrap-plan.ts'
import type { InitCall } from '../../protocol/peer.ts'
import type { FoundMember } from '../options/dns-cluster.ts'
import type { ServerOptions } from '../options/options.ts'

/** The options that say where a node belongs. */
export type DiscoveryOptions = Pick<
  ServerOptions,
  'id' | 'advertise' | 'cluster' | 'join' | 'dnsCluster' | 'waitForInit'
>

/** What the node has found out so far. */
export interface Search {
  /** The nodes that the options or DNS name, in the order in which they become founders. */
  readonly named: readonly FoundMember[]
  /** Why the last query of DNS has failed; null if it has not. */
  readonly dnsFault: string | null
  readonly init: InitCall | null
  /** Null before the first one. */
  readonly survey: BootstrapSurvey | null
}

/** The nodes that this one asks for admission without any search; empty if it may have to create the cluster. */
export function seedsOf({ id, advertise, cluster, join }: DiscoveryOptions): readonly string[] {
  if (join.length > 0) return join.filter(address => address !== advertise)
  return cluster.has(id) ? [] : [...cluster.values()]
}

export function beginSearch({ cluster, dnsCluster }: DiscoveryOptions): Search {
  const named = dnsCluster === null ? [...cluster].map(([id, address]) => ({ id, address })) : []
  return { named, dnsFault: null, init: null, survey: null }
}

/** A call of `stretto init` is for the cluster that was missing then, so it ends when one is found. */
export function withSurvey(search: Search, survey: BootstrapSurvey): Search {
  return { ...search, survey, init: survey.clusters.length > 0 ? null : laterInit(search.init, survey.init) }
}

/** An operator has called `stretto init` at this node. */
export function withInit(search: Search, now: number): Search {
  const gone = search.survey?.silent.filter(({ since }) => now - since >= goneAfterMs) ?? []
  const overruled = gone.map(({ address }) => address).toSorted()
  if (search.init !== null && search.init.overruled.join() === overruled.join()) return search
  return { ...search, init: { number: (search.init?.number ?? 0) + 1, overruled } }
}

/**
 * The first named nodes are the founders. After `stretto init`, the next ones take the place of those that it has overruled. If
 * there are none, a majority of the wanted voters is enough, and the others join when they start.
 */
export function planOf(options: DiscoveryOptions, { named, init }: Search): BootstrapPlan {
  const { id, advertise, dnsCluster, waitForInit } = options
  const wanted = dnsCluster?.members ?? named.length
  const answering = named.filter(({ address }) => init?.overruled.includes(address) !== true)
  const candidates = 2 * answering.length > wanted ? answering : named
  const first = named.length < wanted ? [] : candidates.slice(0, wanted)
  // DNS may know this node by another id or address than its options do. The other founders would then not find it.
  const isMisnamed = first.some(node => (node.id === id) !== (node.address === advertise)) && dnsCluster !== null
  const founders = isMisnamed ? [] : first
  const others = named.filter(node => !founders.includes(node)).map(({ address }) => address)
  return {
    founders: new Map(founders.map(node => [node.id, node.address])),
    others: others.filter(address => address !== advertise),
    hasFixedIds: dnsCluster === null,
    awaitsInit: waitForInit && init === null,
    init,
    ...(founders.length > 0 && founders.length < wanted && { wantedVoters: wanted })
  }
}

/** What the node waits for, a line for each cause. */
export function searchReasons(options: DiscoveryOptions, search: Search): string[] {
  const { named, dnsFault, survey } = search
  const { founders, awaitsInit } = planOf(options, search)
  const clusters = survey?.clusters ?? []
  if (clusters.length > 1) {
    const found = clusters.map(({ clusterId, addresses }) => `${clusterId} at ${addresses.join(', ')}`)
    return [`${clusters.length} clusters answer under one name, and this node joins none of them: ${found.join('; ')}`]
  }
  const reasons = survey?.waiting.map(({ id, reason }) => `waiting for ${id}: ${reason}`) ?? []
  const wanted = options.dnsCluster?.members ?? 0
  if (dnsFault !== null) reasons.unshift(`DNS does not answer: ${dnsFault}`)
  else if (named.length < wanted)
    reasons.unshift(`waiting for the other members in DNS, which has ${named.length} of ${wanted}`)
  else if (founders.size === 0) reasons.unshift(`DNS does not have this node as ${options.id} at ${options.advertise}`)
  if (reasons.length > 0) return reasons
  // Only now is it right to advise the command: while an address is silent, a cluster may be running there.
  if (awaitsInit && survey !== null) return ['waiting for stretto init: run it once to create the cluster']
  if (founders.has(options.id)) return ['asking the other nodes whether they belong to a cluster']
  return [`waiting for ${[...founders.keys()].join(', ')} to create the cluster`]
}
