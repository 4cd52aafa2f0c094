// Selects the voters of a cluster whose machines come and go. A leader gives votes to learners that have caught up, and
// takes them from voters that are away or stopping. Among the members that can vote it prefers, in this order: those
// that can use the continuous backup, an even spread over the zones, a high priority, and those that vote already.
//
// The number of voters falls below the wanted one only when an ephemeral voter stops, because that vote can never
// return. So a wrong suspicion costs one change, and never a vote.
import type { MemberHealth } from './interface.ts'
import type { MembershipChangeLimits } from './membership-change.ts'
import type { MemberKey, Membership } from './types.ts'

/** What a member says of itself when it connects. */
export interface MemberProfile {
  /** Members without a zone count as one zone. */
  readonly zone: string | null
  readonly priority: number
  /** Its disk ends with its process. */
  readonly isEphemeral: boolean
}

export interface VoterSelectionView {
  readonly leader: MemberKey
  readonly health: MemberHealth
  readonly profileOf: (key: MemberKey) => MemberProfile
  /** The member cannot use the continuous backup, although others can. Absent: there is no such member. */
  readonly lacksBackup?: (key: MemberKey) => boolean
  readonly limits: MembershipChangeLimits & {
    /** A voter that is silent for longer is away. */
    readonly awayMs: number
    /** A member that is silent for longer is gone. */
    readonly goneMs: number
  }
}

/** The maximum number of voters in a cluster that derives it from the number of its members. */
const followedVotersMax = 5
/** Learners that are away and kept: each is dialled again and again. */
const absentLearnersMax = 3

/**
 * The configuration with the number of voters that it is to keep.
 * A cluster of an earlier release keeps the voters that it has.
 */
export function withWantedVoters(
  current: Membership,
  configured: number | null
): Membership & { readonly wantedVoters: number } {
  const { voters, wantedVoters = configured ?? (voters.length > 1 ? voters.length : 0) } = current
  return { ...current, wantedVoters }
}

/** The number of voters that the leader keeps. */
function wantedVoterCount(current: Membership, view: VoterSelectionView): number {
  const { voters, wantedVoters = 0 } = current
  if (wantedVoters > 0) return wantedVoters
  const present = current.members.filter(({ key, staysLearner }) => {
    const silentMsMax = voters.includes(key) ? view.limits.goneMs : view.limits.awayMs
    return staysLearner !== true && view.health.silentMs(key) <= silentMsMax
  })
  const followed = Math.min(followedVotersMax, present.length - 1 + (present.length % 2))
  return Math.max(followed, Math.min(voters.length, 3))
}

/** The configuration that the leader changes to now; null if the current one is right. `current` is not joint. */
export function selectVoters(current: Membership, view: VoterSelectionView): Membership | null {
  const voters = votersToChoose(current, view)
  const left = new Set(voters)
  // The vote of an earlier incarnation is never needed again: its disk is lost.
  const forgotten = forgottenMembers(current, voters, view)
  if (voters.length === current.voters.length && current.voters.every(key => left.has(key)) && forgotten.size === 0)
    return null
  const members = current.members.filter(({ key }) => !forgotten.has(key))
  const learners = members.map(({ key }) => key).filter(key => !left.has(key))
  return { ...current, voters, learners, members }
}

function votersToChoose(current: Membership, view: VoterSelectionView): MemberKey[] {
  const { leader, health, limits } = view
  const isAway = (key: MemberKey): boolean => health.isStopping(key) || health.silentMs(key) > limits.awayMs
  // The voters furthest behind are demoted first, and the leader last.
  const present = current.voters
    .filter(key => !isAway(key))
    .toSorted((a, b) => Number(b === leader) - Number(a === leader) || health.lacks(a) - health.lacks(b))
  const absent = current.voters.filter(isAway).toSorted((a, b) => health.silentMs(a) - health.silentMs(b))
  const wanted = wantedVoterCount(current, view)
  const chosen = spreadOverZones([...present, ...candidatesOf(current, present, absent, view)], wanted, view)
  const joining = chosen.filter(key => !present.includes(key))
  const unreplaced = absent.filter(voter => !joining.some(key => sharesIdOrAddress(current, key, voter)))
  const staying = absentVotersToKeep(unreplaced, chosen.length, view).slice(0, wanted - chosen.length)
  const count = chosen.length + staying.length
  // An even number survives no more failures than the odd one below it, so it is no step on the way.
  const isEvenStep = count > current.voters.length && count < wanted && count % 2 === 0
  const voters = [...chosen, ...staying].slice(0, isEvenStep ? count - 1 : count)
  return [...current.voters, ...joining].filter(key => voters.includes(key))
}

/** The learners that can get a vote, in the order of preference among equal zones and priorities. */
function candidatesOf(
  current: Membership,
  present: readonly MemberKey[],
  absent: readonly MemberKey[],
  view: VoterSelectionView
): MemberKey[] {
  const replaces = (voters: readonly MemberKey[], key: MemberKey): boolean =>
    voters.some(voter => sharesIdOrAddress(current, key, voter))
  // Two voters cannot have one id or address.
  const caughtUp = caughtUpLearners(current, view).filter(key => !replaces(present, key) && !cannotKeepData(key, view))
  // In a deploy, the older learners are about to get the signal that the voters have got.
  if (current.voters.some(key => view.health.isStopping(key)))
    caughtUp.sort((a, b) => joinedAt(current, b) - joinedAt(current, a))
  // A learner with the id or address of a voter that is away replaces it before others do.
  return [...caughtUp.filter(key => replaces(absent, key)), ...caughtUp.filter(key => !replaces(absent, key))]
}

/**
 * Takes one member after the other: from a zone with the fewest votes so far, the first one with the highest priority.
 * A member that lacks the backup is taken only when no other one is left.
 */
function spreadOverZones(members: readonly MemberKey[], count: number, view: VoterSelectionView): MemberKey[] {
  const { profileOf, lacksBackup } = view
  const left = members.toSorted((a, b) => profileOf(b).priority - profileOf(a).priority)
  const chosen: MemberKey[] = []
  const votesBeside = (key: MemberKey): number =>
    chosen.filter(voter => profileOf(voter).zone === profileOf(key).zone).length
  while (chosen.length < count && left.length > 0) {
    const votes = left.map(key => votesBeside(key) + (lacksBackup?.(key) === true ? count : 0))
    chosen.push(...left.splice(votes.indexOf(Math.min(...votes)), 1))
  }
  return chosen
}

/** Returns the absent voters that keep their votes for want of a replacement, beside `active` voters that remain. */
function absentVotersToKeep(absent: readonly MemberKey[], active: number, view: VoterSelectionView): MemberKey[] {
  const mayReturn = absent.filter(key => !leavesForGood(key, view))
  if (mayReturn.length === absent.length) return mayReturn
  // The active voters must be a majority of those that are left.
  if (active > 0) return mayReturn.slice(0, active - 1)
  // All voters stop. The votes go to those whose disks stay, or else to the leader, which has every write.
  const stopping = mayReturn.filter(key => view.health.isStopping(key))
  return stopping.length > 0 ? stopping : [view.leader]
}

/** The member has neither a lasting disk nor the backup, so a cluster that came to depend on it would be lost. */
export function cannotKeepData(key: MemberKey, { profileOf, lacksBackup }: VoterSelectionView): boolean {
  return profileOf(key).isEphemeral && lacksBackup?.(key) === true
}

/** The member is stopping, and its disk ends with its process. */
export function leavesForGood(key: MemberKey, { health, profileOf }: VoterSelectionView): boolean {
  return health.isStopping(key) && profileOf(key).isEphemeral
}

/** Returns the learners that have caught up and have answered within an election timeout, the most up to date first. */
export function caughtUpLearners(current: Membership, { health, limits }: VoterSelectionView): MemberKey[] {
  return current.members
    .filter(
      ({ key, staysLearner }) => current.learners.includes(key) && staysLearner !== true && !health.isStopping(key)
    )
    .map(({ key }) => key)
    .filter(key => health.silentMs(key) <= limits.silentMsMax && health.lacks(key) <= limits.lacksMax)
    .toSorted((a, b) => health.lacks(a) - health.lacks(b))
}

/** Members without a vote that are gone, that another one has replaced, or of which there are too many. */
function forgottenMembers(current: Membership, voters: readonly MemberKey[], view: VoterSelectionView): Set<MemberKey> {
  const { health, limits } = view
  const isAbsent = (key: MemberKey): boolean => !voters.includes(key) && health.silentMs(key) > limits.awayMs
  const keys = current.members.map(({ key }) => key)
  const kept = keys.filter(key => !isAbsent(key))
  // Among voters that have been unreachable equally long, as all are for a new leader, the last ones to join are kept.
  const absent = keys
    .filter(isAbsent)
    .toReversed()
    .toSorted((a, b) => health.silentMs(a) - health.silentMs(b))
  for (const key of absent) {
    const isKept = health.silentMs(key) <= limits.goneMs && !kept.some(other => sharesIdOrAddress(current, other, key))
    if (isKept && kept.filter(isAbsent).length < absentLearnersMax) kept.push(key)
  }
  return new Set(keys.filter(key => !kept.includes(key)))
}

/** Members are listed in the order in which they have joined. */
function joinedAt({ members }: Membership, key: MemberKey): number {
  return members.findIndex(member => member.key === key)
}

/** Both have one id or one address: only one of them can run. */
function sharesIdOrAddress({ members }: Membership, key: MemberKey, other: MemberKey): boolean {
  const [one, two] = [key, other].map(each => members.find(member => member.key === each)!)
  return one!.id === two!.id || one!.address === two!.address
}
