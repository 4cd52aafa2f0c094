// What a node without a cluster concludes from its options, DNS and the answers of the other nodes. Everything here is
// a function of its arguments: discovery returns a plan, and changes no option.

import type { Vacancy } from '../../backup/lease/backup-vacancy.ts'
import { goneAfterMs } from '../../network/bootstrap-contacts.ts'
import { areDead, type BootstrapPlan, type BootstrapSurvey } from '../../network/bootstrap-plan.ts'
import { formatAddress } from '../../options/address.ts'
import type { ServerOptions } from '../../options/options.ts'
import type { InitCall } from '../../protocol/peer.ts'
import {
  beginFreshness,
  type DnsAnswer,
  type DnsFreshness,
  type FoundMember,
  freshnessAfter
} from '../dns/dns-members.ts'

/** The options that say where a node belongs. */
export type DiscoveryOptions = Pick<
  ServerOptions,
  'id' | 'advertise' | 'cluster' | 'join' | 'dnsCluster' | 'waitForInit' | 'learner' | 'ephemeral' | 'backupTo'
> & {
  readonly peerSecret?: ServerOptions['peerSecret']
  readonly tls?: ServerOptions['tls']
  /** No cluster can have run before, as in a new simulation. */
  readonly isFirstCluster?: boolean
}

/** One such node creates the cluster, and the others join it: the backup ensures that there is only one. */
export function beginsAlone({ ephemeral, backupTo }: Pick<DiscoveryOptions, 'ephemeral' | 'backupTo'>): boolean {
  return ephemeral && backupTo !== null
}

/** What the node has found out so far. */
export interface Search {
  /** The nodes that the options or DNS name, in the order in which they become founders. */
  readonly named: readonly FoundMember[]
  /** When their number last changed; null until DNS has answered. */
  readonly namedSince: number | null
  /** Whether the answers of DNS show what ran when the search began. */
  readonly freshness: DnsFreshness
  /** Why the last query of DNS has failed; null if it has not. */
  readonly dnsFault: string | null
  /** The active call of `stretto init`; null before the first one, and once a cluster has been found. */
  readonly init: InitCall | null
  /** The number of the last call, so that a node which passes on an old one cannot revive it. */
  readonly initNumber: number
  /** Null before the first one. */
  readonly survey: BootstrapSurvey | null
  /** Absent until the backup has been read, and for a node that does not begin alone. */
  readonly vacancy?: Vacancy
  /** The addresses of the list that the node has given up; absent for none. */
  readonly dead?: readonly string[]
}

/**
 * A call of `stretto init` overrules addresses for this time only. The command repeats the call while it waits, so
 * nothing is overruled any more soon after it has failed or was interrupted.
 */
export const overruleMs = 1_000

/** The nodes that this one asks for admission without any search; empty if it may have to create the cluster. */
export function seedsOf({ id, advertise, cluster, join }: DiscoveryOptions): readonly string[] {
  if (join.length > 0) return join.filter(address => address !== advertise)
  return cluster.has(id) ? [] : [...cluster.values()]
}

export function beginSearch({ cluster, dnsCluster }: DiscoveryOptions, now: number): Search {
  const named = dnsCluster === null ? [...cluster].map(([id, address]) => ({ id, address })) : []
  const freshness = { ...beginFreshness(now), isCurrent: dnsCluster === null }
  return {
    named,
    namedSince: dnsCluster === null ? 0 : null,
    freshness,
    dnsFault: null,
    init: null,
    initNumber: -1,
    survey: null
  }
}

export function withAnswer(search: Search, answer: DnsAnswer, now: number): Search {
  const named = answer.members
  const namedSince = named.length === search.named.length ? (search.namedSince ?? now) : now
  return { ...search, named, namedSince, freshness: freshnessAfter(search.freshness, answer, now), dnsFault: null }
}

/** A call of `stretto init` is for the cluster that was missing then, so it ends when one is found. */
export function withSurvey(search: Search, survey: BootstrapSurvey): Search {
  const heard = survey.init !== null && survey.init.number > search.initNumber ? survey.init : null
  const init = survey.clusters.length > 0 ? null : (heard ?? search.init)
  return { ...search, survey, init, initNumber: heard?.number ?? search.initNumber }
}

/** The backup is read once a second, which is also when the node decides whether silent addresses are dead. */
export function withVacancy({ dnsCluster }: DiscoveryOptions, search: Search, vacancy: Vacancy, now: number): Search {
  const silent = search.survey?.silent ?? []
  const givesUp = dnsCluster === null && vacancy.state === 'free' && areDead(silent, now)
  return { ...search, vacancy, dead: givesUp ? silent.map(({ address }) => address) : [] }
}

/** Records a call of `stretto init` at this node. Records missing from DNS are overruled under the DNS name itself. */
export function withInit(options: DiscoveryOptions, search: Search, now: number): Search {
  const { dnsCluster } = options
  const { namedSince, survey, initNumber } = search
  const named = possibleVoters(options, search)
  const isShort = dnsCluster !== null && namedSince !== null && named.length < dnsCluster.members
  const missing = [
    ...(survey?.silent ?? []),
    ...(isShort ? [{ address: formatAddress(dnsCluster), since: namedSince }] : [])
  ]
  const overruled = missing.filter(({ since }) => now - since >= goneAfterMs).map(({ address }) => address)
  const number = Math.max(initNumber, 0) + 1
  return { ...search, init: { number, overruled: overruled.toSorted() }, initNumber: number }
}

/** The call with this number was not repeated in time. A node that waited for it keeps taking part. */
export function withLapsedInit(search: Search, number: number): Search {
  return search.init?.number === number ? { ...search, init: { number, overruled: [] } } : search
}

/**
 * The first named nodes are the founders. After `stretto init`, the next ones take the place of those that it has
 * overruled. If there are none, a majority of the wanted voters is enough, and the others join when they start.
 *
 * An outdated answer of DNS may list only addresses that new instances have taken over from a cluster that has moved
 * on. All of them then answer truthfully that they belong to no cluster. So a founder waits until its answers are
 * current, until another founder reports the same list, or until `stretto init` is called.
 */
export function planOf(options: DiscoveryOptions, search: Search): BootstrapPlan {
  const { id, advertise, dnsCluster, waitForInit } = options
  const { freshness, init, vacancy, dead = [] } = search
  const named = possibleVoters(options, search)
  const wantedVoters = dnsCluster?.members ?? named.length
  const wanted = beginsAlone(options) ? 1 : wantedVoters
  const isOverruled = (address: string): boolean => init?.overruled.includes(address) === true || dead.includes(address)
  const answering = named.filter(({ address }) => !isOverruled(address))
  const hasMajority = 2 * answering.length > wanted
  const isComplete =
    named.length >= wanted || (hasMajority && dnsCluster !== null && isOverruled(formatAddress(dnsCluster)))
  const first = isComplete ? (hasMajority ? answering : named).slice(0, wanted) : []
  // DNS may know this node by another id or address than its options do. The other founders would then not find it.
  const isMisnamed = first.some(node => (node.id === id) !== (node.address === advertise)) && dnsCluster !== null
  const isBackupTaken = beginsAlone(options) && vacancy?.state !== 'free'
  const needsNoConsent = vacancy?.state === 'closed' && !options.learner
  const founders = needsNoConsent ? [{ id, address: advertise }] : isMisnamed || isBackupTaken ? [] : first
  const others = search.named.filter(node => !founders.includes(node)).map(({ address }) => address)
  return {
    founders: new Map(founders.map(node => [node.id, node.address])),
    others: others.filter(address => address !== advertise),
    hasFixedIds: dnsCluster === null,
    isPassive:
      init === null &&
      (waitForInit || (!freshness.isCurrent && !needsNoConsent && founders.some(node => node.id === id))),
    init,
    ...(founders.length > 0 && founders.length < wantedVoters && { wantedVoters }),
    ...(needsNoConsent && { needsNoConsent }),
    ...(dead.length > 0 && { dead }),
    ...(awaitsProbes(options) && { awaitsProbes: true }),
    ...(vacancy?.state === 'free' && { forgetsMembers: true })
  }
}

/** A backup shows a running cluster by itself. And no other machine can have joined a sole node without a secret. */
function awaitsProbes(options: DiscoveryOptions): boolean {
  const { cluster, dnsCluster, peerSecret = null, tls = null, isFirstCluster = false } = options
  if (isFirstCluster || dnsCluster !== null || beginsAlone(options)) return false
  return cluster.size > 1 || peerSecret !== null || tls !== null
}

/** The named nodes, without those that are known to stay learners. */
function possibleVoters({ learner, advertise }: DiscoveryOptions, { named, survey }: Search): readonly FoundMember[] {
  const learners = [...(survey?.learners ?? []), ...(learner ? [advertise] : [])]
  return named.filter(({ address }) => !learners.includes(address))
}

/** What the node waits for, a line for each cause. */
export function searchReasons(options: DiscoveryOptions, search: Search): string[] {
  const { namedSince, dnsFault, survey, vacancy } = search
  const named = possibleVoters(options, search)
  const { founders, isPassive } = planOf(options, search)
  const clusters = survey?.clusters ?? []
  if (clusters.length > 1) {
    const found = clusters.map(({ clusterId, addresses }) => `${clusterId} at ${addresses.join(', ')}`)
    return [`${clusters.length} clusters answer under one name, and this node joins none of them: ${found.join('; ')}`]
  }
  const reasons = survey?.waiting.map(({ id, reason }) => `waiting for ${id}: ${reason}`) ?? []
  const wanted = beginsAlone(options) ? 1 : (options.dnsCluster?.members ?? 0)
  if (dnsFault !== null) reasons.unshift(`DNS does not answer: ${dnsFault}`)
  else if (namedSince === null) reasons.unshift('waiting for an answer of DNS')
  else if (founders.size === 0 && beginsAlone(options) && vacancy?.state !== 'free')
    reasons.unshift(backupReason(vacancy))
  else if (founders.size === 0 && named.length < wanted)
    reasons.unshift(`waiting for the other members in DNS, which has ${named.length} of ${wanted}`)
  else if (founders.size === 0) reasons.unshift(`DNS does not have this node as ${options.id} at ${options.advertise}`)
  if (reasons.length > 0) return reasons
  // Only now is it right to advise the command: while an address is silent, a cluster may be running there.
  if (isPassive && !options.waitForInit) return [outdatedDnsReason(search.freshness)]
  if (isPassive && survey !== null) return ['waiting for stretto init: run it once to create the cluster']
  if (founders.has(options.id)) return ['asking the other nodes whether they belong to a cluster']
  return [`waiting for ${[...founders.keys()].join(', ')} to create the cluster`]
}

/** Why a node that may begin alone does not. A closed backup holds only learners back. */
function backupReason(vacancy: Vacancy | undefined): string {
  if (vacancy === undefined) return 'reading the continuous backup'
  return vacancy.state === 'taken' ? vacancy.reason : 'waiting for a node without --learner to restore the backup'
}

function outdatedDnsReason({ since, currentAt }: DnsFreshness): string {
  const time = currentAt === null ? 'a few' : Math.ceil((currentAt - since) / 1_000)
  return `waiting ${time} seconds in all for DNS to show a cluster that may be running; stretto init ends the wait`
}
