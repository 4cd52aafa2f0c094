// Finds the id and the address of this node in the DNS name of its cluster.
//
// Some platforms list an instance only once it is healthy, and a node is healthy only once it has joined. So a node
// that is not listed takes the address by which it reaches those that are, and joins them.
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { connect, isIP } from 'node:net'
import { hostname, networkInterfaces } from 'node:os'
import { setTimeout as pass } from 'node:timers/promises'
import { isError } from '../../base/errors.ts'
import { errorText, UsageError, usageError } from '../../base/usage-error.ts'
import { type Address, isWildcard, parseAddress } from '../../options/address.ts'
import { type DnsCluster } from '../../options/dns-cluster.ts'
import type { NodeId } from '../../raft/types.ts'
import {
  beginCurrency,
  currencyAfter,
  type DnsAnswer,
  DnsMembers,
  type DnsResolver,
  type FoundMember,
  idOfAddress,
  memberAt
} from './dns-members.ts'

/** What the options and the data directory say about this node. */
interface OwnHints {
  readonly id: NodeId | undefined
  /** The id is that of the data directory. */
  readonly isHeld: boolean
  /** `--advertise` and `--listen`, as far as they are given. */
  readonly addresses: readonly string[]
}

export interface OwnRecordSources {
  /** Absent: that of the system. */
  readonly resolver?: DnsResolver
  /** Ends the search, which then rejects with the reason of the signal. */
  readonly signal?: AbortSignal
  readonly pollMs?: number
  readonly timeoutMs?: number
}

/** A query that takes longer is reported as the reason of the wait. */
const slowQueryMs = 500
const connectMsMax = 1_000

/**
 * Calls `waits` with the reason whenever the node has to wait.
 * @throws UsageError if DNS has no member in time, or does not have the id that the options give
 */
export async function findOwnRecord(
  cluster: DnsCluster,
  hints: OwnHints,
  { resolver, signal, pollMs = 1_000, timeoutMs = 300_000 }: OwnRecordSources,
  waits: (reason: string) => Promise<void>
): Promise<FoundMember> {
  const { host } = cluster
  const dns = new DnsMembers(cluster, resolver)
  const cancel = (): void => dns.cancel()
  signal?.addEventListener('abort', cancel)
  let currency = beginCurrency(performance.now())
  try {
    for (let isFirst = true; ; isFirst = false) {
      const reading = dns.read().catch((error: Error) => error)
      if (isFirst && (await Promise.race([reading, pass(slowQueryMs, null, { ref: false })])) === null)
        await waits(`waiting for an answer of DNS for ${host}`)
      const answer = await reading
      signal?.throwIfAborted()
      const isLate = performance.now() - currency.since >= timeoutMs
      if (isError(answer)) {
        if (isLate) throw new UsageError(`DNS does not answer for ${host} (${errorText(answer)}): check its servers`)
        await waits(`DNS does not answer for ${host}: ${errorText(answer)}`)
      } else {
        currency = currencyAfter(currency, answer, performance.now())
        const own =
          (await listedRecord(dns, cluster, hints, answer)) ??
          (mayJoinUnlisted(cluster, hints, answer, currency.isCurrent)
            ? await unlistedRecord(cluster, hints, answer)
            : null)
        if (own !== null) return { ...own, id: hints.id ?? own.id }
        const ids = answer.members.map(({ id }) => id).join(', ') || 'none'
        if (isLate)
          throw usageError`none of the members in DNS for ${host} (${ids}) runs on this machine: add --advertise and --id`
        await waits(`waiting for DNS to list this node under ${host}, which has ${ids}`)
      }
      await pass(pollMs, null, { signal }).catch(() => signal?.throwIfAborted())
    }
  } finally {
    signal?.removeEventListener('abort', cancel)
  }
}

async function listedRecord(
  dns: DnsMembers,
  cluster: DnsCluster,
  { id, isHeld, addresses }: OwnHints,
  { members }: DnsAnswer
): Promise<FoundMember | null> {
  const named = members.find(member => member.id === id && (cluster.hasGivenId || !isNamedByAddress(member)))
  const own = named ?? membersHere(members, addresses)[0]
  if (cluster.hasGivenId && members.length >= cluster.members && own?.id !== id && !isHeld) {
    const ids = members.map(each => each.id).join(', ')
    throw usageError`--id '${id!}' is not in --cluster, which lists ${ids}`
  }
  if (own !== undefined) return own
  // The host of an SRV record may be called anything, such as the id of a task.
  const local = localAddresses()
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
 * Such a record says nothing about a node that has got this id earlier: another node may have its former address now.
 */
function isNamedByAddress({ id, address }: FoundMember): boolean {
  const { host } = parseAddress(address)
  return isIP(host) !== 0 || /^\d+(?:-\d+){3}$/.test(id)
}

/**
 * Among addresses, a later record will call this node the same. An SRV record may not, so it gets its time to appear.
 */
function mayJoinUnlisted(cluster: DnsCluster, hints: OwnHints, answer: DnsAnswer, isCurrent: boolean): boolean {
  if (cluster.hasGivenId && !hints.isHeld) return false
  return answer.hasServices ? isCurrent && answer.members.length >= cluster.members : answer.members.length > 0
}

/** Null if there is no route to the members, or if they may be no nodes at all. */
async function unlistedRecord(cluster: DnsCluster, hints: OwnHints, answer: DnsAnswer): Promise<FoundMember | null> {
  // Until the name has records, a wildcard in the search list may answer. The id and the address are kept for good.
  if (answer.isFallback && !hints.isHeld && !(await Promise.all(answer.members.map(isListening))).includes(true))
    return null
  const other = parseAddress(answer.members[0]!.address)
  const given = hints.addresses.map(parseAddress).find(({ host }) => isIP(host) !== 0 && !isWildcard(host))
  const host = given?.host ?? (await addressToward(other))
  return host === null ? null : memberAt(host, answer.hasServices ? (cluster.statedPort ?? other.port) : cluster.port)
}

async function isListening({ address }: FoundMember): Promise<boolean> {
  const socket = connect(parseAddress(address))
  try {
    await once(socket, 'connect', { signal: AbortSignal.timeout(connectMsMax) })
    return true
  } catch {
    return false
  } finally {
    socket.destroy()
  }
}

/** The address of this machine that the routing table chooses. Connecting a UDP socket sends nothing. */
async function addressToward({ host, port }: Address): Promise<string | null> {
  const socket = createSocket(isIP(host) === 6 ? 'udp6' : 'udp4')
  try {
    socket.connect(port, host)
    await once(socket, 'connect')
    return socket.address().address
  } catch {
    return null
  } finally {
    socket.close()
  }
}

/**
 * The members that run here: that of `--advertise` or `--listen`, else those with the name or an
 * address of this machine.
 */
export function membersHere(members: readonly FoundMember[], given: readonly (string | undefined)[]): FoundMember[] {
  const listed = members.find(({ address }) => given.includes(address))
  if (listed !== undefined) return [listed]
  const local = localAddresses()
  const own = new Set([hostname().split('.')[0]!.toLowerCase(), ...local, ...local.map(idOfAddress)])
  return members.filter(({ id, address }) => {
    const host = parseAddress(address).host.toLowerCase()
    return own.has(id) || own.has(host) || own.has(host.split('.')[0]!)
  })
}

function localAddresses(): string[] {
  return Object.values(networkInterfaces()).flatMap(addresses => addresses?.map(({ address }) => address) ?? [])
}
