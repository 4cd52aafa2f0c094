// A read takes one round trip beside other reads, at any distance. Only the voters pay for that with messages.
import { leaseMsDefault } from '../../../../lib/raft/config.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { DelayedCluster } from '../../../helpers/raft/delayed-cluster.ts'
import { keyOf, membershipOf } from '../../../helpers/raft/raft-cluster.ts'

const readingMs = 600

export function scenario(): void {
  for (const oneWayMs of [20, 75, 250]) {
    for (const leaseMs of [0, leaseMsDefault]) readSteadily(startJointCluster(oneWayMs, leaseMs), 2 * oneWayMs)
  }
}

/** Leader 1 replaces the voters 2 and 3 by 4 and 5, and 6 stays a learner. No write ends, so the change stays joint. */
function startJointCluster(oneWayMs: number, leaseMs: number): DelayedCluster {
  const options = { count: 6, learners: [4, 5, 6], limited: [3, 4], config: { leaseMs } }
  const cluster = new DelayedCluster(options, { writeMs: Number.POSITIVE_INFINITY, oneWayMs })
  const leader = cluster.member(1)
  cluster.campaign(leader)
  cluster.run(300)
  cluster.autoFlush = false
  cluster.change(leader, membershipOf([1, 4, 5], null, [2, 3, 6]))
  cluster.settle()
  check(leader.core.status.membership.outgoing !== null, 'IL1', () => 'the change of the voters has not begun')
  return cluster
}

/** Voter 2 fails just before the reads, so each round needs the other outgoing voter. */
function readSteadily(cluster: DelayedCluster, roundTripMs: number): void {
  const leader = cluster.member(1)
  const { readSpreadMs, heartbeatMs } = cluster.config
  const begunAt = new Map<number, number>()
  const waits: number[] = []
  const toLearner: number[] = []
  const toVoter = new Set<number>()
  cluster.onReady = (_, { reads }) => waits.push(...reads.map(({ ticket }) => cluster.now - begunAt.get(ticket)!))
  cluster.onSend = ({ to, message }) => {
    if (message.kind === 'append' && to === keyOf(6)) toLearner.push(message.round)
    if (message.kind === 'append' && to === keyOf(3)) toVoter.add(message.round)
  }
  cluster.crash(cluster.member(2))
  for (let ms = 0; ms < readingMs; ms += 3) {
    begunAt.set(cluster.read(leader), cluster.now)
    cluster.pass(3)
  }
  check(toVoter.size <= readingMs / readSpreadMs + 1, 'IL14', () => `a voter got ${toVoter.size} rounds`)
  check(toLearner.length <= readingMs / heartbeatMs + 1, 'IL14', () => `a learner got ${toLearner.length} appends`)
  check(new Set(toLearner).size === 1, 'IL14', () => `a learner got the rounds ${toLearner.join()}`)
  cluster.until(() => waits.length === begunAt.size, 5_000)
  const longestMs = waits.length === begunAt.size ? Math.max(...waits) : Number.POSITIVE_INFINITY
  check(longestMs <= roundTripMs + readSpreadMs, 'IL14', () => `a read took ${longestMs} ms at ${roundTripMs} ms`)
}
