// Combines what the leader knows of each member with the status that the member itself reports.

import { formatDuration } from '../../base/text/duration-text.ts'
import { formatSize } from '../../base/text/size-text.ts'
import type { Client } from '../../client/client.ts'
import { isStalled } from '../../node/health/replication-progress.ts'
import {
  backupText,
  differenceText,
  type NodeStatus,
  redundancyText,
  stuckMsOf,
  stuckText,
  survivableFailures
} from '../../node/status.ts'
import type { MemberStatus } from '../../protocol/admin.ts'
import { formatNumber } from '../elements/format.ts'

/** The parts of a session that show the members. */
interface MemberSource {
  readonly db: { readonly cluster: Pick<Client<unknown>['cluster'], 'members'> }
  readonly anyMember: { status(): Promise<NodeStatus> }
  /** Reads a path of the node at `address` as JSON. */
  fetch<T>(path: string, address: string): Promise<T>
}

export interface MemberState {
  readonly member: MemberStatus
  /** Null if the browser cannot reach the node. */
  readonly status: NodeStatus | null
  /** Whether the member is reachable; null if no node that the browser reaches knows. */
  readonly isReachable: boolean | null
  /** For how long its disk has completed no write if it is stuck, and otherwise 0. */
  readonly stuckMs: number
  readonly level: 'good' | 'warn' | 'bad' | 'quiet'
  /** What it does, or what is wrong, in a few words. */
  readonly text: string
}

export interface ClusterState {
  readonly members: readonly MemberState[]
  /** The address of the leader or of another healthy member, for the `--join` of a new node. */
  readonly joinAddress: string
  readonly hasPeerSecret: boolean
  readonly leader: string | null
  readonly term: number
  readonly revision: number
  readonly version: string
  readonly voters: number
  /** The voters in one line, with those that are gone or stuck. Null if the state of some is unknown. */
  readonly redundancy: string | null
  /** How many more voters may fail; negative without a majority. Null if the state of some voters is unknown. */
  readonly tolerates: number | null
  /** The voters whose states differ. */
  readonly differing: readonly string[]
  /** The zones whose loss would take the majority. */
  readonly criticalZones: readonly string[]
  /** How far the continuous backup can be restored; null without one. */
  readonly backup: string | null
}

type Headline = Pick<MemberState, 'level' | 'text'>

/** The headline warns whenever a member does. */
export function headlineOf(cluster: ClusterState): Headline {
  const { level, text } = resilienceOf(cluster)
  const warning = cluster.members.filter(each => each.level === 'warn' || each.level === 'bad')
  if (warning.length === 0 || level === 'warn' || level === 'bad') return { level, text }
  return { level: 'warn', text: `${text}. Check ${warning.map(each => `${each.member.id} (${each.text})`).join(', ')}` }
}

/** What the cluster survives, in a few words. Only a cluster that survives a failure is `good`. */
function resilienceOf({ leader, tolerates, voters, differing, criticalZones }: ClusterState): Headline {
  if (differing.length > 0) return { level: 'bad', text: `Not consistent: ${differenceText(differing)}` }
  if (tolerates === null) return { level: 'quiet', text: 'Available, but not all voters are visible from here' }
  if (tolerates < 0) return { level: 'bad', text: 'No majority: writes and linearizable reads wait' }
  if (leader === null) return { level: 'bad', text: 'No leader: writes and linearizable reads wait' }
  const survives = `Survives ${tolerates} ${tolerates === 1 ? 'failure' : 'failures'}`
  if (tolerates > 0 && criticalZones.length > 0)
    return { level: 'warn', text: `${survives}, but not the loss of zone ${criticalZones.join(' or ')}` }
  if (tolerates > 0) return { level: 'good', text: survives }
  return { level: 'warn', text: `Available, but survives no ${voters === 1 ? '' : 'further '}failure` }
}

/** A member without contact for longer counts as unreachable. */
const silentMsMax = 3_000
/** A member that lags by fewer log entries counts as caught up. */
const lackMax = 1_000
const stalledText = 'behind without progress'

export async function loadCluster(session: MemberSource): Promise<ClusterState> {
  const known = await session.db.cluster.members({ timeout: '2s' }).catch(() => null)
  // Only now: if the request failed for want of a majority, this node knows no leader any more.
  const own = await session.anyMember.status()
  const all = known ?? membersWithoutLeader(own)
  const statuses = await Promise.all(
    all.map(async ({ id, address }) =>
      id === own.id ? own : await session.fetch<NodeStatus>('/status', address).catch(() => null)
    )
  )
  const ofLeader = statuses[all.findIndex(member => member.leader)] ?? null
  // The node of the page may be cut off from a leader that works.
  const { leader, term, revision, jointVoters } = ofLeader ?? own
  // This node follows a leader that the browser does not reach.
  const isLeaderHidden = known === null && leader !== null
  // The leader can fail after it has listed the members, and its contacts then prove nothing.
  const outdated = leader === null && { leader: false, silentMs: null }
  const members = all.map((member, at) => stateOf({ ...member, ...outdated }, statuses[at]!, ofLeader, isLeaderHidden))
  const voters = members.filter(({ member }) => member.role === 'voter')
  const gone = voters.filter(({ isReachable }) => isReachable === false).map(({ member }) => member)
  const stuckVoters = voters.flatMap(({ member: { id }, stuckMs }) => (stuckMs > 0 ? { id, stuckMs } : []))
  const listed = voters.map(({ member }) => member)
  const stalled = voters.filter(({ text }) => text === stalledText).map(({ member }) => member)
  // The leader also knows why the backup is late.
  const backup = ofLeader?.backup ?? own.backup
  const isComplete = voters.every(({ isReachable }) => isReachable !== null)
  return {
    members,
    joinAddress: members.find(({ member, level }) => member.leader || level === 'good')?.member.address ?? 'HOST:PORT',
    hasPeerSecret: own.hasPeerSecret,
    leader,
    term,
    revision,
    version: own.version,
    voters: voters.length,
    differing: own.differing,
    criticalZones: own.criticalZones ?? [],
    backup: backup == null ? null : backupText(backup),
    redundancy: isComplete ? redundancyText(listed, gone, { ...own, jointVoters, stuckVoters }, stalled) : null,
    tolerates: isComplete ? survivableFailures(listed, [...gone, ...stuckVoters, ...stalled], jointVoters) : null
  }
}

/** Lists the members from the status of this node, which is in contact with the leader that it names. */
function membersWithoutLeader({ members, id, leader, stuckVoters }: NodeStatus): readonly MemberStatus[] {
  return members.map(member => {
    const isLeader = member.id === leader
    const stuck = stuckVoters.find(voter => voter.id === member.id)
    return { ...member, ...stuck, leader: isLeader, silentMs: isLeader || member.id === id ? 0 : null, lacks: null }
  })
}

/** A member that has lost its link to the leader helps no write to commit, even if the browser reaches it. */
function stateOf(
  member: MemberStatus,
  status: NodeStatus | null,
  ofLeader: NodeStatus | null,
  isLeaderHidden: boolean
): MemberState {
  const { id, leader, role, lacks } = member
  const lostLink = ofLeader?.silentVoters.find(voter => voter.id === id)
  const silentMs = member.silentMs ?? lostLink?.silentMs ?? null
  const stuckMs = status === null ? (member.stuckMs ?? 0) : stuckMsOf(status)
  if (stuckMs > 0) return { member, status, isReachable: true, stuckMs, level: 'bad', text: stuckText(stuckMs) }
  const isHidden = isLeaderHidden && status === null && silentMs === null
  const answers = status !== null || (silentMs !== null && silentMs <= silentMsMax)
  const isReachable = isHidden ? null : answers && lostLink === undefined
  const found = (level: MemberState['level'], text: string): MemberState => {
    return { member, status, isReachable, stuckMs, level, text }
  }
  if (role === 'waiting') return found('warn', 'waits for admission')
  if (isHidden) return found('quiet', 'not visible from here')
  if (!isReachable && status !== null) return found('bad', status.reasons[0] ?? 'cut off from the leader')
  if (!isReachable) return found('bad', `unreachable${silentMs === null ? '' : ` for ${formatDuration(silentMs)}`}`)
  if (status !== null) {
    if (ofLeader !== null && isStalled(status, ofLeader)) return found('warn', stalledText)
    if (status.health.diskStallMs > 1_000)
      return found('warn', `disk stalled for ${formatDuration(status.health.diskStallMs)}`)
    if (status.space !== 'ample')
      return found(status.space === 'low' ? 'warn' : 'bad', `${formatSize(status.freeBytes)} of disk space left`)
    if (!status.ready) return found('warn', status.reasons[0] ?? 'not ready')
    if (status.failedSave) return found('warn', 'cannot save its state')
    if (status.health.unfit !== null) return found('warn', status.health.unfit)
  }
  // The status of 0.17.0 has no `failedIndexes`.
  const failedIndex = (status ?? ofLeader)?.failedIndexes?.find(failure => failure.id === id)
  if (failedIndex !== undefined) return found('warn', `the index ${failedIndex.name} has failed`)
  if (lacks !== null && lacks > lackMax) return found('warn', `${formatNumber(lacks)} entries behind`)
  return found('good', leader ? 'leader' : role === 'learner' ? 'learner' : 'follower')
}
