// The election that follows when distant cores notice together that their leader was killed.
import { defaultConfig } from '../../../lib/raft/config.ts'
import type { MemberKey } from '../../../lib/raft/types.ts'
import { check } from '../../../lib/sim/oracle/violation.ts'
import { DelayedCluster } from './delayed-cluster.ts'
import { membershipOf } from './raft-cluster.ts'

export interface ElectionPlan {
  /** The number of voters. The last one leads and is killed, and the first one has the lowest key. */
  readonly count: number
  readonly seed: number
  readonly oneWayMs: number
  readonly leaseMs?: number
  /** The leader was taking the vote from the first member, which is now an outgoing voter. */
  readonly isJoint?: boolean
  /** Only these members have the last entry of the leader. */
  readonly ahead?: readonly number[]
  /** These members follow the rules of release 0.9.0. */
  readonly notUpgraded?: readonly number[]
  /** Whether messages from one member reach another during the election. By default, all do. */
  readonly reaches?: (from: number, to: number) => boolean
}

const writeMs = 1
const timeoutMs = 60_000

/** Returns the longest time that an election of one pre-vote and one vote can take. */
export function oneCampaignMs({ oneWayMs, leaseMs = 0 }: ElectionPlan): number {
  return leaseMs + defaultConfig.hintMsMax + 4 * oneWayMs + 2 * writeMs
}

/**
 * Returns the time and the number of terms until there is a leader.
 * @throws Violation if there is none, or if a node yields twice
 */
export function runElection(plan: ElectionPlan): { readonly ms: number; readonly terms: number } {
  const cluster = startCluster(plan)
  const leader = cluster.member(plan.count)
  const yielded = new Set<MemberKey>()
  let mayYield = false
  cluster.onStep = ({ core }, input) => {
    const message = input.kind === 'receive' ? input.envelope.message : null
    mayYield = core.status.role === 'pre-candidate' && message?.kind === 'vote' && message.pre
  }
  cluster.onReady = ({ key, core }) => {
    if (!mayYield || core.status.role === 'pre-candidate') return
    check(!yielded.has(key), 'IL15', () => `${key} yields twice`)
    yielded.add(key)
  }
  cluster.crash(leader)
  cluster.closeLinks(leader)
  const ms = cluster.until(() => cluster.leader !== undefined, timeoutMs)
  check(ms < timeoutMs, 'IL1', () => `no leader is elected: ${JSON.stringify(plan)}`)
  return { ms, terms: cluster.leader!.core.status.term - leader.core.status.term }
}

function startCluster(plan: ElectionPlan): DelayedCluster {
  const { count, oneWayMs, leaseMs = 0, isJoint = false, ahead = [], reaches = () => true } = plan
  const cluster = new DelayedCluster({ ...plan, config: { leaseMs } }, { writeMs, oneWayMs })
  const keys = [...cluster.members.keys()]
  const numberOf = (key: MemberKey): number => keys.indexOf(key) + 1
  const leader = cluster.member(count)
  cluster.campaign(leader)
  cluster.run(3 * cluster.config.heartbeatMs)
  if (isJoint) cluster.change(leader, membershipOf(keys.slice(1).map(numberOf), null, [1]))
  // Without its acknowledgements, the joint membership stays.
  const hasOutgoing = (): boolean => leader.core.status.membership.outgoing !== null
  cluster.settle(({ to }) => to !== leader.key || !hasOutgoing())
  check(hasOutgoing() === isJoint, 'IX1', () => 'the membership is not joint')
  cluster.put(leader)
  cluster.settle(({ to }) => ahead.includes(numberOf(to)))
  cluster.delayOf = ({ from, to }) => (reaches(numberOf(from), numberOf(to)) ? oneWayMs : Number.POSITIVE_INFINITY)
  return cluster
}
