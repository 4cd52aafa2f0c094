// etcd's Cluster service: the members and their changes.
// Members are known by their names; etcd's numbers follow from these.
import { sleep } from '../../base/process/sleep.ts'
import type { MemberStatus } from '../../client/client.ts'
import { type CallContext, type EtcdMethods, unary } from '../endpoint.ts'
import { EtcdError, knownError, unsupported } from '../errors.ts'
import { headerOf, memberIdOf, type NodeView } from '../node-view.ts'
import { memberAddRequest, memberAddResponse, memberRequest, memberUpdateRequest } from '../wire/admin-messages.ts'
import { memberListRequest, memberListResponse, type member as memberMessage, type ValueOf } from '../wire/messages.ts'

type Member = Partial<ValueOf<typeof memberMessage>>
type ListedMember = Pick<MemberStatus, 'id' | 'address' | 'role'>

export function clusterService(node: NodeView): EtcdMethods {
  const listOf = (members: readonly ListedMember[], context: CallContext) => {
    return { header: headerOf(node), members: members.filter(isMember).map(each => memberOf(each, context)) }
  }
  return {
    'Cluster/MemberList': unary(memberListRequest, memberListResponse, async ({ linearizable }, context) => {
      if (linearizable) await node.catchUp(context.timeout)
      return listOf(node.status().details.members, context)
    }),
    'Cluster/MemberAdd': unary(memberAddRequest, memberAddResponse, async ({ peerUrls, isLearner }, context) => {
      const waiting = await findWaiting(node, peerUrls, context)
      const { timeout } = context
      const cluster = await node.cluster(timeout)
      const members = await cluster.addMember(waiting.id, waiting.address, { learner: isLearner, timeout })
      return { ...listOf(members, context), member: memberOf({ ...waiting, role: 'learner' }, context) }
    }),
    'Cluster/MemberRemove': unary(memberRequest, memberListResponse, async ({ id }, context) => {
      const { timeout } = context
      const name = nameOf(node, id)
      const cluster = await node.cluster(timeout)
      return listOf(await cluster.removeMember(name, { timeout }), context)
    }),
    'Cluster/MemberPromote': unary(memberRequest, memberListResponse, async ({ id }, context) => {
      const { timeout } = context
      const name = nameOf(node, id)
      if (node.status().details.members.some(member => member.id === name && member.role === 'voter'))
        throw knownError('failedPrecondition', 'can only promote a learner member')
      const cluster = await node.cluster(timeout)
      return listOf(await cluster.promote(name, { timeout }), context)
    }),
    'Cluster/MemberUpdate': unary(memberUpdateRequest, memberListResponse, async () => {
      throw unsupported(
        'new addresses by request',
        'start the node with its new --advertise, which it reports automatically'
      )
    })
  }
}

function isMember({ role }: ListedMember): boolean {
  return role !== 'waiting'
}

/**
 * Describes a member. Clients switch to these URLs, so they use the scheme of the current call, which works at all
 * nodes while a cluster changes to TLS.
 */
function memberOf({ id, address, role }: ListedMember, { isSecure }: CallContext): Member {
  const urls = [`${isSecure ? 'https' : 'http'}://${address}`]
  return { id: memberIdOf(id), name: id, peerUrls: urls, clientUrls: urls, isLearner: role === 'learner' }
}

/** @throws EtcdError */
function nameOf(node: NodeView, number: bigint): string {
  const found = node.status().details.members.find(({ id }) => memberIdOf(id) === number)
  if (found === undefined) throw knownError('notFound', 'member not found')
  return found.id
}

/** Interval at which the members are read until the node asks to join. */
const pauseMs = 200

/**
 * Finds the node that asks to join at an address. etcd adds a member before it starts, but here the node supplies its
 * own name, so it must be running. The request waits for a node that has only just been started.
 */
async function findWaiting(
  node: NodeView,
  urls: readonly string[],
  { timeout }: CallContext
): Promise<Pick<MemberStatus, 'id' | 'address'>> {
  const addresses = urls.map(url => url.replace(/^\w+:\/\/|\/$/g, ''))
  if (addresses.length === 0) throw knownError('invalidArgument', 'given member URLs are invalid')
  const cluster = await node.cluster(timeout)
  const end = node.env.now() + timeout / 2
  for (;;) {
    const members = await cluster.members({ timeout })
    const found = members.find(({ address }) => addresses.includes(address))
    if (found !== undefined && isMember(found)) throw knownError('failedPrecondition', 'Peer URLs already exists')
    if (found !== undefined) return found
    if (node.env.now() >= end) {
      const text = `no node at ${addresses.join(', ')} asks to join: start it with \`stretto start --join\``
      throw new EtcdError('failedPrecondition', text)
    }
    await sleep(node.env, pauseMs)
  }
}
