// Decides which nodes are the founders, that is, the nodes that create the cluster if none exists. A node without a
// cluster collects the answers of DNS, of the other nodes and of the backup in a `Search`. `planOf` turns that into the
// plan that `network/bootstrap.ts` follows. All functions here are pure.
//
// An unreachable address normally blocks the creation, because a cluster may be running there. With `stretto init`, an
// operator overrules such addresses: the founders then proceed without their answers.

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

/**
 * Whether a single founder creates the cluster, which the other nodes then join. That is safe for ephemeral nodes with
 * a backup, because only one cluster can own the backup.
 */
export function beginsAlone({ ephemeral, backupTo }: Pick<DiscoveryOptions, 'ephemeral' | 'backupTo'>): boolean {
  return ephemeral && backupTo !== null
}

/** What the node has found out so far. */
export interface Search {
  /** The nodes that the options or DNS name, in the order in which they become founders. */
  readonly named: readonly FoundMember[]
  /** When the number of named nodes last changed; null until DNS has answered. */
  readonly namedSince: number | null
  /** Whether the answers of DNS are new enough to list every node that was running when the search began. */
  readonly freshness: DnsFreshness
  /** Why the last query of DNS has failed; null if it has not. */
  readonly dnsFault: string | null
  /** The active call of `stretto init`; null before the first one, and once a cluster has been found. */
  readonly init: InitCall | null
  /** The number of the last call, so that a node which passes on an old one cannot revive it. */
  readonly initNumber: number
  /** What the other addresses have answered; null until the bootstrap first reports that. */
  readonly survey: BootstrapSurvey | null
  /**
   * Whether another cluster still owns the backup. Absent until the backup has been read, and for a node that does not
   * begin alone.
   */
  readonly vacancy?: Vacancy
  /** The unreachable addresses of the `--cluster` list for which the node no longer waits. */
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

/**
 * Records the answers of the other nodes. Finding a cluster cancels a call of `stretto init`, which could otherwise
 * create a second cluster later, when the first one is unreachable.
 */
export function withSurvey(search: Search, survey: BootstrapSurvey): Search {
  const heard = survey.init !== null && survey.init.number > search.initNumber ? survey.init : null
  const init = survey.clusters.length > 0 ? null : (heard ?? search.init)
  return { ...search, survey, init, initNumber: heard?.number ?? search.initNumber }
}

/**
 * Records a reading of the backup, which happens once a second. Unreachable addresses can count as dead only while that
 * reading shows that no cluster writes to the backup.
 */
export function withVacancy({ dnsCluster }: DiscoveryOptions, search: Search, vacancy: Vacancy, now: number): Search {
  const silent = search.survey?.silent ?? []
  const givesUp = dnsCluster === null && vacancy.state === 'free' && areDead(silent, now)
  return { ...search, vacancy, dead: givesUp ? silent.map(({ address }) => address) : [] }
}

/**
 * Records a call of `stretto init` at this node. If DNS lists too few nodes, the missing ones have no address to
 * overrule, so the DNS name stands for them in the list.
 */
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

/**
 * Ends the overruling by a call of `stretto init` that was not repeated in time. The call itself stays recorded, so a
 * node with `--wait-for-init` does not begin to wait again.
 */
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

/**
 * Whether a founder first waits to be contacted by members that its `--cluster` list does not name. The wait is
 * needless if DNS or the backup would show their cluster. It is also needless for a single node without a secret or
 * TLS, which no other machine can have joined.
 */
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
  // Advise `stretto init` only when all addresses answer, because a cluster may be running at an unreachable one.
  if (isPassive && !options.waitForInit) return [outdatedDnsReason(search.freshness)]
  if (isPassive && survey !== null) return ['waiting for stretto init: run it once to create the cluster']
  if (founders.has(options.id)) return ['asking the other nodes whether they belong to a cluster']
  return [`waiting for ${[...founders.keys()].join(', ')} to create the cluster`]
}

/**
 * Why the backup keeps this node from creating a cluster. If it is closed, the node can only be waiting because of
 * `--learner`.
 */
function backupReason(vacancy: Vacancy | undefined): string {
  if (vacancy === undefined) return 'reading the continuous backup'
  return vacancy.state === 'taken' ? vacancy.reason : 'waiting for a node without --learner to restore the backup'
}

function outdatedDnsReason({ since, currentAt }: DnsFreshness): string {
  const time = currentAt === null ? 'a few' : Math.ceil((currentAt - since) / 1_000)
  return `waiting ${time} seconds in all for DNS to show a cluster that may be running; stretto init ends the wait`
}
