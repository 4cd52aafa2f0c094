// Previews a membership change: computes its effect on fault tolerance without applying it.

import type { MembershipChange, Plan } from '../../protocol/admin.ts'
import type { MemberHealth } from '../../raft/interface.ts'
import {
  type MembershipChangeLimits,
  validateMembership,
  validateQuorumAfterChange
} from '../../raft/membership-change.ts'
import type { MemberKey, Membership } from '../../raft/types.ts'
import { latestMember, type MembershipRequestView, targetMembership } from './target-membership.ts'

/** The cluster as its leader sees it. */
export interface LeaderView extends MembershipRequestView {
  /** The current configuration. During a change, pass the new one, and not the joint configuration. */
  readonly membership: Membership
  readonly leader: MemberKey
  readonly health: MemberHealth
  readonly limits: MembershipChangeLimits
}

interface Voter {
  readonly id: string
  readonly reachable: boolean
}

/** Number of voters that can fail while the others are still a majority. */
export function toleratedFailures(voters: number): number {
  return Math.max(0, Math.ceil(voters / 2) - 1)
}

export function planChange(change: MembershipChange, view: LeaderView): Plan {
  const { membership, health, limits } = view
  const before = votersNow(view)
  const after = votersAfter(change, view, before)
  const wanted = targetMembership(change, membership, view)
  const refused =
    wanted.kind === 'refused'
      ? wanted.text
      : wanted.kind === 'target'
        ? (validateMembership(membership, wanted.target) ??
          validateQuorumAfterChange(membership, wanted.target, health, limits))
        : null
  const risks = refused === null ? risksOf(change, view, before, after) : []
  if (wanted.kind === 'awaits') risks.push(wanted.text)
  if (wanted.kind === 'done') risks.push('this change has no effect')
  return {
    voters: before.map(voter => voter.id),
    votersAfter: after.map(voter => voter.id),
    tolerates: toleratedFailures(before.length),
    toleratesAfter: toleratedFailures(after.length),
    toleratesNow: toleratedNow(before),
    toleratesNowAfter: toleratedNow(after),
    refused,
    risks
  }
}

function votersNow({ membership, health, limits }: LeaderView): Voter[] {
  return membership.members
    .filter(({ key }) => membership.voters.includes(key))
    .map(({ key, id }) => ({ id, reachable: health.silentMs(key) <= limits.silentMsMax }))
}

/** Voters after the change is complete: a new member has caught up and votes, unless it is to stay a learner. */
function votersAfter(change: MembershipChange, { membership }: LeaderView, before: readonly Voter[]): Voter[] {
  const { id } = change
  const isVoter = before.some(voter => voter.id === id)
  const isMember = membership.members.some(member => member.id === id)
  const others = before.filter(voter => voter.id !== id)
  switch (change.op) {
    case 'remove':
      return others
    case 'replace':
      return isVoter ? [...others, { id, reachable: true }] : others
    case 'add':
      return isVoter || isMember || change.learner ? [...before] : [...others, { id, reachable: true }]
    case 'promote':
      return isVoter || !isMember ? [...before] : [...others, { id, reachable: true }]
  }
}

/** Number of reachable voters that can still fail. */
function toleratedNow(voters: readonly Voter[]): number {
  const reachable = voters.filter(voter => voter.reachable).length
  return Math.max(0, reachable - (Math.floor(voters.length / 2) + 1))
}

function risksOf(
  change: MembershipChange,
  view: LeaderView,
  before: readonly Voter[],
  after: readonly Voter[]
): string[] {
  const risks: string[] = []
  const { membership, health } = view
  const member = latestMember(membership, change.id)
  const [fewer, more] = [toleratedFailures(after.length), toleratedFailures(before.length)]
  if (fewer < more) risks.push(`the cluster will tolerate ${failures(fewer)} instead of ${more}`)
  if (after.length % 2 === 0 && after.length > before.length) {
    risks.push(`${after.length} voters tolerate no more failures than ${after.length - 1}: add another voter`)
  }
  if (change.op === 'remove' && member?.key === view.leader)
    risks.push(`${change.id} is the leader: another node must take over`)
  if (change.op === 'replace' && member !== undefined && membership.voters.includes(member.key)) {
    const left = after.filter(voter => voter.id !== change.id)
    risks.push(
      `until ${change.id} has caught up, the cluster has ${left.length} voters and tolerates ${failures(toleratedNow(left))}`
    )
  }
  if (change.op === 'promote' && member !== undefined && health.lacks(member.key) > 0) {
    const lacks = health.lacks(member.key)
    risks.push(`${change.id} is still missing ${Number.isFinite(lacks) ? lacks : 'all'} records`)
  }
  const silent = after.filter(voter => !voter.reachable).map(voter => voter.id)
  if (silent.length > 0) {
    risks.push(
      `no contact with ${silent.join(', ')}: the cluster will tolerate ${failures(toleratedNow(after), 'further ')}`
    )
  }
  return risks
}

function failures(count: number, kind = ''): string {
  return `${count === 0 ? 'no' : count} ${kind}${count < 2 ? 'failure' : 'failures'}`
}
