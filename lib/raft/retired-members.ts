// Removes the instances that a deploy has replaced. Otherwise they would block whatever needs every member, such as an
// erasure, until they have been unreachable for a day.
//
// The rule: an ephemeral member without a vote that has announced its stop is retired, until it replies without that
// announcement. The leader removes a retired member once it is disconnected and away. Silence alone retires nobody.
//
// The mark is a part of the configuration, because a deploy also replaces the leader that has got the announcement.
// A removed member that returns after all joins again, like one that was unreachable for too long.
import type { Member, MemberKey, Membership } from './types.ts'
import { leavesForGood, type VoterSelectionView } from './voter-selection.ts'

/** Returns the configuration with current marks and without the members that have left; null if it needs no change. */
export function retireMembers(
  current: Membership,
  view: VoterSelectionView,
  isConnected: (key: MemberKey) => boolean
): Membership | null {
  const { health, limits } = view
  const hasReturned = (key: MemberKey): boolean =>
    health.lacks(key) < Number.POSITIVE_INFINITY && !health.isStopping(key)
  const members = current.members.flatMap(({ isRetired: wasRetired = false, ...member }): Member[] => {
    const { key } = member
    const isRetired = current.learners.includes(key) && (wasRetired ? !hasReturned(key) : leavesForGood(key, view))
    if (!isRetired) return [member]
    return isConnected(key) || health.silentMs(key) <= limits.awayMs ? [{ ...member, isRetired }] : []
  })
  const isUnchanged =
    members.length === current.members.length &&
    members.every(({ isRetired }, at) => isRetired === current.members[at]!.isRetired)
  if (isUnchanged) return null
  return { ...current, members, learners: current.learners.filter(key => members.some(member => member.key === key)) }
}
