// Finds the id and the address of this node in the DNS name of its cluster.
//
// Some platforms list an instance only once it is healthy, and a node is healthy only once it has joined. So a node
// that is not listed uses the local address from which it reaches the listed nodes, and joins them.
import { isIP } from 'node:net'
import type { Env } from '../../base/env.ts'
import { isError } from '../../base/errors/errors.ts'
import { errorText, UsageError, usageError } from '../../base/errors/usage-error.ts'
import { realEnv } from '../../base/process/real-env.ts'
import { sleep } from '../../base/process/sleep.ts'
import { isWildcard, parseAddress } from '../../options/address.ts'
import { type DnsCluster } from '../../options/dns-cluster.ts'
import type { NodeId } from '../../raft/types.ts'
import {
  beginFreshness,
  type DnsAnswer,
  type DnsFreshness,
  DnsMembers,
  type DnsResolver,
  type FoundMember,
  freshnessAfter,
  idOfAddress,
  memberAt
} from './dns-members.ts'
import { type Machine, thisMachine } from './this-machine.ts'

/** What the options and the data directory say about this node. */
interface OwnHints {
  readonly id: NodeId | undefined
  /** True if the id is already stored in the data directory. */
  readonly isHeld: boolean
  /** `--advertise` and `--listen`, as far as they are given. */
  readonly addresses: readonly string[]
}

type Clock = Pick<Env, 'now' | 'after'>

export interface OwnRecordSources {
  /** The default is the resolver of the system. */
  readonly resolver?: DnsResolver
  /** The default is the clock of this process. */
  readonly clock?: Clock
  /** The default is the machine that this process runs on. */
  readonly machine?: Machine
  /** Ends the search, which then rejects with the reason of the signal. */
  readonly signal?: AbortSignal
  readonly pollMs?: number
  readonly timeoutMs?: number
}

/** A query that takes longer is reported as the reason of the wait. */
const slowQueryMs = 500
const shortListMs = 30_000

/**
 * Calls `waits` with the reason whenever the node has to wait.
 * @throws UsageError if DNS has no member in time, or does not have the id that the options give
 */
export async function findOwnRecord(
  cluster: DnsCluster,
  hints: OwnHints,
  {
    resolver,
    clock: env = realEnv(),
    machine = thisMachine,
    signal,
    pollMs = 1_000,
    timeoutMs = 300_000
  }: OwnRecordSources,
  waits: (reason: string) => Promise<void>
): Promise<FoundMember> {
  const { host } = cluster
  const dns = new DnsMembers(cluster, resolver, undefined, () => env.now())
  const cancel = (): void => dns.cancel()
  signal?.addEventListener('abort', cancel)
  let freshness = beginFreshness(env.now())
  try {
    for (let isFirst = true; ; isFirst = false) {
      const reading = dns.read().catch((error: Error) => error)
      if (isFirst && (await isSlow(env, reading))) await waits(`waiting for an answer of DNS for ${host}`)
      const answer = await reading
      signal?.throwIfAborted()
      const isLate = env.now() - freshness.since >= timeoutMs
      if (isError(answer)) {
        if (isLate) throw new UsageError(`DNS does not answer for ${host} (${errorText(answer)}): check its servers`)
        await waits(`DNS does not answer for ${host}: ${errorText(answer)}`)
      } else {
        freshness = freshnessAfter(freshness, answer, env.now())
        const own =
          (await listedRecord(machine, dns, cluster, hints, answer)) ??
          (mayJoinUnlisted(cluster, hints, answer, freshness, env.now())
            ? await unlistedRecord(machine, cluster, hints, answer)
            : null)
        if (own !== null) return { ...own, id: hints.id ?? own.id }
        const ids = answer.members.map(({ id }) => id).join(', ') || 'none'
        if (isLate)
          throw usageError`none of the members in DNS for ${host} (${ids}) runs on this machine: add --advertise and --id`
        const addresses = answer.members.map(({ address }) => address).join(', ') || 'none'
        await waits(`waiting for DNS to list this node under ${host}, which has ${addresses}`)
      }
      await sleep(env, pollMs, signal)
    }
  } finally {
    signal?.removeEventListener('abort', cancel)
  }
}

function isSlow(env: Clock, reading: Promise<unknown>): Promise<boolean> {
  return new Promise(resolve => {
    const cancel = env.after(slowQueryMs, () => resolve(true))
    void reading.then(cancel).then(() => resolve(false))
  })
}

async function listedRecord(
  machine: Machine,
  dns: DnsMembers,
  cluster: DnsCluster,
  { id, isHeld, addresses }: OwnHints,
  { members }: DnsAnswer
): Promise<FoundMember | null> {
  const named = members.find(member => member.id === id && (cluster.hasGivenId || !isNamedByAddress(member)))
  const own = named ?? membersHere(members, addresses, machine)[0]
  if (cluster.hasGivenId && members.length >= cluster.members && own?.id !== id && !isHeld) {
    const ids = members.map(each => each.id).join(', ')
    throw usageError`--id '${id!}' is not in --cluster, which lists ${ids}`
  }
  if (own !== undefined) return own
  // An SRV record may know this machine by another name, such as the id of a task, so compare the addresses too.
  const local = machine.localAddresses()
  const isHere = async ({ address }: FoundMember): Promise<boolean> => {
    const { host } = parseAddress(address)
    const addresses = isIP(host) === 0 ? await dns.addressesOf(host).catch(() => []) : []
    return addresses.some(each => local.includes(each))
  }
  const verdicts = await Promise.all(members.map(isHere))
  const here = members.filter((_, at) => verdicts[at])
  return here.length === 1 ? here[0]! : null
}

/**
 * Whether the id of a record is derived from its address. A node cannot recognize its own record by such an id: it
 * keeps its id when it moves, and another node may have its former address now.
 */
function isNamedByAddress({ id, address }: FoundMember): boolean {
  const { host } = parseAddress(address)
  return isIP(host) !== 0 || /^\d+(?:-\d+){3}$/.test(id)
}

/**
 * Whether a node that DNS does not list may stop waiting for its record, and derive its id from its address.
 *
 * If the name has only address records, it may do so immediately, because its record would give it the same id. An SRV
 * record could give it another id, so the node waits until cached answers have expired. If the SRV records name fewer
 * hosts than the cluster needs, all nodes may still be starting, and it waits for `shortListMs`. That wait must be
 * limited, because a DNS that lists only healthy instances also has too few records after the loss of one.
 */
function mayJoinUnlisted(
  cluster: DnsCluster,
  hints: OwnHints,
  answer: DnsAnswer,
  { since, isCurrent }: DnsFreshness,
  now: number
): boolean {
  if (cluster.hasGivenId && !hints.isHeld) return false
  if (!answer.hasServices || answer.members.length === 0) return answer.members.length > 0
  const mayGetName = answer.members.length < cluster.members && !answer.members.every(isNamedByAddress)
  return isCurrent && (!mayGetName || now - since >= shortListMs)
}

/** Derives an id and an address for this node. Returns null if the listed hosts have no route or may not be nodes. */
async function unlistedRecord(
  machine: Machine,
  cluster: DnsCluster,
  hints: OwnHints,
  answer: DnsAnswer
): Promise<FoundMember | null> {
  // Until the name has records, a wildcard in the search list may answer with unrelated hosts. The route to those could
  // give this node a wrong id permanently, so one of the hosts must accept a connection first.
  const isListening = ({ address }: FoundMember): Promise<boolean> => machine.isListening(parseAddress(address))
  if (answer.isFallback && !hints.isHeld && !(await Promise.all(answer.members.map(isListening))).includes(true))
    return null
  const other = parseAddress(answer.members[0]!.address)
  const given = hints.addresses.map(parseAddress).find(({ host }) => isIP(host) !== 0 && !isWildcard(host))
  const host = given?.host ?? (await machine.addressToward(other))
  return host === null ? null : memberAt(host, answer.hasServices ? (cluster.statedPort ?? other.port) : cluster.port)
}

/**
 * The members that run here: that of `--advertise` or `--listen`, else those with the name or an
 * address of this machine.
 */
export function membersHere(
  members: readonly FoundMember[],
  given: readonly (string | undefined)[],
  machine = thisMachine
): FoundMember[] {
  const listed = members.find(({ address }) => given.includes(address))
  if (listed !== undefined) return [listed]
  const local = machine.localAddresses()
  const own = new Set([machine.hostname().split('.')[0]!.toLowerCase(), ...local, ...local.map(idOfAddress)])
  return members.filter(({ id, address }) => {
    const host = parseAddress(address).host.toLowerCase()
    return own.has(id) || own.has(host) || own.has(host.split('.')[0]!)
  })
}
