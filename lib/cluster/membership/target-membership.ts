// Computes the configuration that a membership request asks for, or why it cannot be proposed.

import type { AddressChange, JoinRequest, MembershipChange } from '../../protocol/admin.ts'
import { type Member, type MemberKey, type Membership, memberKey, type NodeId } from '../../raft/types.ts'

export type ChangeRequest = MembershipChange | AddressChange | ({ readonly op: 'join' } & JoinRequest)

export type TargetMembership =
  | { readonly kind: 'target'; readonly target: Membership }
  /** The change is already in effect. */
  | { readonly kind: 'done' }
  | { readonly kind: 'refused'; readonly text: string }
  /** The change needs the join request of a node. */
  | { readonly kind: 'awaits'; readonly text: string }

/** What the leader knows besides the configuration. */
export interface MembershipRequestView {
  /** The latest join request for the id of the change, if there is one. */
  readonly joinRequest: JoinRequest | null
  /** The address that the member has asked for lately; null for none. */
  readonly reportedAddress: (key: MemberKey) => string | null
  /** The member has not answered for a while: another node may take its place. */
  readonly isAway: (key: MemberKey) => boolean
  /** All members can work with two incarnations of one id. */
  readonly knowsReturnedMembers: boolean
}

/** The number of removed members that are remembered. */
const removedMax = 64

/** The last incarnation that was admitted with this id: an earlier one has lost its disk. */
export function latestMember({ members }: Membership, id: NodeId): Member | undefined {
  return members.findLast(member => member.id === id)
}

/** @param now - With its wanted number of voters. */
export function targetMembership(
  request: ChangeRequest,
  now: Membership,
  view: MembershipRequestView
): TargetMembership {
  const member = latestMember(now, request.id)
  switch (request.op) {
    case 'join':
      return joined(request, now, view)
    case 'move':
      if (member === undefined || member.incarnation !== request.incarnation) return noMember(request.id)
      return moved(member, request.address, now, view)
    case 'add':
      if (member === undefined) return added(request, now, view)
      if (member.address !== request.address) return refused(`${member.id} is already a member, at ${member.address}`)
      return now.voters.includes(member.key) ? done : kept(request.learner ? pinned(now, member) : invited(now, view))
    case 'remove':
      return member === undefined ? noMember(request.id) : wanted(removed(now, request.id))
    case 'promote':
      return member === undefined ? noMember(request.id) : promoted(member, now)
    case 'replace':
      return member === undefined ? noMember(request.id) : replaced(member, request.address, now, view)
  }
}

const done: TargetMembership = { kind: 'done' }

function wanted(target: Membership): TargetMembership {
  return { kind: 'target', target }
}

/** The change of a member that stays in its role; null for none. */
function kept(target: Membership | null): TargetMembership {
  return target === null ? done : wanted(target)
}

function refused(text: string): TargetMembership {
  return { kind: 'refused', text }
}

function noMember(id: string): TargetMembership {
  return refused(`no member ${id}`)
}

function joined(joinRequest: JoinRequest, now: Membership, view: MembershipRequestView): TargetMembership {
  const { id, incarnation, address } = joinRequest
  const member = now.members.find(each => each.key === memberKey(id, incarnation))
  if (member !== undefined) return moved(member, address, now, view)
  if (now.removed?.includes(memberKey(id, incarnation)) === true) return done
  // The earlier incarnation keeps its vote until this one has caught up.
  const former = latestMember(now, id)
  if (former !== undefined && !view.knowsReturnedMembers) {
    return refused(`${id} is a member with another data directory: admit this one with 'members replace ${id}'`)
  }
  if (former !== undefined && !view.isAway(former.key)) {
    return { kind: 'awaits', text: `another node with the id ${id} is running: stop it, or give this one its own --id` }
  }
  return wantedUnlessTaken(address, now, view, () => withLearner(now, joinRequest))
}

/** Members that have exchanged their addresses move in one change, once each of them has reported its new one. */
function moved(member: Member, address: string, now: Membership, view: MembershipRequestView): TargetMembership {
  if (member.address === address) return done
  const moves = new Map([[member, address]])
  for (const taken of moves.values()) {
    for (const holder of now.members.filter(one => one.address === taken && !moves.has(one))) {
      const next = view.reportedAddress(holder.key)
      if (next === null || next === taken) return refused(`${taken} is the address of ${holder.id}`)
      moves.set(holder, next)
    }
  }
  return wanted({ ...now, members: now.members.map(one => ({ ...one, address: moves.get(one) ?? one.address })) })
}

function added(
  { id, address, learner }: MembershipChange & { readonly op: 'add' },
  now: Membership,
  view: MembershipRequestView
): TargetMembership {
  const { joinRequest } = view
  const taken = takenBy(address, now, view)
  if (taken !== null) return refused(taken)
  if (joinRequest !== null && joinRequest.address !== address)
    return refused(`${id} waits at ${joinRequest.address}, not at ${address}`)
  if (joinRequest === null)
    return { kind: 'awaits', text: `no node ${id} is waiting: start it with 'stretto start --id ${id} --join ...'` }
  const staysLearner = learner || joinRequest.learner
  const target = withLearner(now, { ...joinRequest, learner: staysLearner })
  return wanted(staysLearner ? target : (invited(target, view) ?? target))
}

function promoted({ key }: Member, now: Membership): TargetMembership {
  if (now.voters.includes(key)) return done
  const voters = [...now.voters, key]
  const learners = now.learners.filter(other => other !== key)
  // A cluster that follows its members would take the vote of a fourth one back.
  const wantedVoters = voters.length > 3 ? Math.max(now.wantedVoters ?? 0, voters.length) : atLeast(voters.length, now)
  return wanted({ ...withWish(now, key, false), voters, learners, wantedVoters })
}

function replaced(
  member: Member,
  address: string | null,
  now: Membership,
  { joinRequest, ...view }: MembershipRequestView
): TargetMembership {
  const { id } = member
  // The new node has joined automatically.
  if (now.members.some(other => other.id === id && other.key !== member.key)) return done
  if (joinRequest === null || joinRequest.incarnation === member.incarnation) {
    const text = `no node ${id} with another data directory is waiting: start it with 'stretto start --id ${id} --join ...'`
    return { kind: 'awaits', text }
  }
  if (address !== null && address !== joinRequest.address)
    return refused(`${id} waits at ${joinRequest.address}, not at ${address}`)
  const left = { ...removed(now, id), wantedVoters: now.wantedVoters ?? 0 }
  return wantedUnlessTaken(joinRequest.address, left, { joinRequest, ...view }, () => withLearner(left, joinRequest))
}

function wantedUnlessTaken(
  address: string,
  now: Membership,
  view: MembershipRequestView,
  target: () => Membership
): TargetMembership {
  const taken = takenBy(address, now, view)
  return taken === null ? wanted(target()) : refused(taken)
}

/** The member that runs at the address. One that is away may have had the address before this node. */
function takenBy(
  address: string,
  { members }: Membership,
  { isAway, knowsReturnedMembers }: MembershipRequestView
): string | null {
  const other = members.find(member => member.address === address)
  if (other === undefined) return null
  const mayShare = knowsReturnedMembers && isAway(other.key)
  return mayShare ? null : `${address} is the address of ${other.id}`
}

function without({ voters, learners, members, ...rest }: Membership, keys: readonly MemberKey[]): Membership {
  const stays = (key: MemberKey): boolean => !keys.includes(key)
  return {
    ...rest,
    voters: voters.filter(stays),
    learners: learners.filter(stays),
    members: members.filter(({ key }) => stays(key))
  }
}

/** The place of the member stays free for the next learner. A single voter follows its members again. */
function removed(now: Membership, id: NodeId): Membership {
  const keys = now.members.filter(member => member.id === id).map(({ key }) => key)
  const target = without(now, keys)
  const { length } = target.voters
  const { wantedVoters = 0 } = now
  const isKept = wantedVoters === 0 || length === now.voters.length
  return {
    ...target,
    wantedVoters: isKept ? wantedVoters : length <= 1 ? 0 : length + 1 - (length % 2),
    removed: [...(now.removed ?? []), ...keys].slice(-removedMax)
  }
}

/** A learner that joins leaves the place of one with its id or address that is away. */
function withLearner(now: Membership, { id, incarnation, address, learner }: JoinRequest): Membership {
  const key = memberKey(id, incarnation)
  const former = now.members.filter(one => now.learners.includes(one.key) && (one.id === id || one.address === address))
  const stays = (one: MemberKey): boolean => !former.some(member => member.key === one)
  const member = { key, id, incarnation, address }
  return {
    ...now,
    learners: [...now.learners.filter(stays), key],
    members: [...now.members.filter(each => stays(each.key)), learner ? { ...member, staysLearner: true } : member]
  }
}

/** There is a place for one more voter, if none is free. Null if nothing changes. */
function invited(now: Membership, { isAway }: MembershipRequestView): Membership | null {
  const wantedVoters = atLeast(now.voters.filter(key => !isAway(key)).length + 1, now)
  return wantedVoters === now.wantedVoters ? null : { ...now, wantedVoters }
}

/** A cluster that derives its number of voters from its members keeps doing so. */
function atLeast(count: number, { wantedVoters = 0 }: Membership): number {
  return wantedVoters === 0 ? 0 : Math.max(wantedVoters, count)
}

function pinned(now: Membership, { key, staysLearner }: Member): Membership | null {
  return staysLearner === true ? null : withWish(now, key, true)
}

function withWish(now: Membership, key: MemberKey, isLearner: boolean): Membership {
  const members = now.members.map(member => {
    const { staysLearner: _, ...rest } = member
    return member.key !== key ? member : isLearner ? { ...rest, staysLearner: true as const } : rest
  })
  return { ...now, members }
}
