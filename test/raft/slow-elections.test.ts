// A leader is found and kept where disks are slow or voters far apart, and a distant follower can read.
import fc from 'fast-check'
import { t } from 'tap'
import { DelayedCluster, type Delays } from '../helpers/raft/delayed-cluster.ts'
import { runElection } from '../helpers/raft/distant-election.ts'
import { quorumWriteMs, slowElectionPlans } from '../helpers/raft/slow-election-plans.ts'
import { reportCases } from '../tools/runner/property-cases.ts'

const hasLeader = (cluster: DelayedCluster) => (): boolean => cluster.leader !== undefined

/** Milliseconds from the crash of the leader to the next one, in many runs; in order. */
function electionTimes(delays: Delays): number[] {
  const times = Array.from({ length: 50 }, (_, seed) => {
    const cluster = new DelayedCluster({ count: 3, seed }, delays)
    cluster.pass(10_000)
    cluster.until(hasLeader(cluster), 60_000)
    cluster.crash(cluster.leader!)
    return cluster.until(hasLeader(cluster), 60_000)
  })
  return times.toSorted((a, b) => a - b)
}

for (const [title, delays, mostMs] of [
  ['fast', { writeMs: 5, oneWayMs: 0 }, 2_500],
  ['with writes that take 0.9 s', { writeMs: 900, oneWayMs: 0 }, 3_500],
  ['between continents', { writeMs: 5, oneWayMs: 140 }, 6_000]
] as const) {
  t.test(`an election ends: ${title}`, async t => {
    const times = electionTimes(delays)
    t.ok(times.at(-1)! < mostMs, `at most after ${times.at(-1)} ms, half of them after ${times[25]} ms`)
  })
}

t.test(
  'each election ends whatever the speed of each disk, and most take two writes of the fastest quorum',
  async t => {
    const numRuns = Number(process.env['FC_RUNS'] ?? 200)
    let quick = 0
    const property = fc.property(slowElectionPlans(6_000), plan => {
      // Rivals can split the votes of any number of terms, so a single election has no such limit.
      if (runElection(plan).ms < 2_500 + 2.5 * quorumWriteMs(plan)) quick++
    })
    fc.assert(property, { numRuns })
    t.ok(quick > 0.8 * numRuns, `${quick} of ${numRuns} were that quick`)
    reportCases(t, numRuns)
  }
)

t.test('a read at a follower succeeds although its answer takes longer than an election timeout', async t => {
  const cluster = new DelayedCluster({ count: 3 }, { writeMs: 5, oneWayMs: 170 })
  cluster.until(hasLeader(cluster), 60_000)
  cluster.pass(2_000)
  const follower = [...cluster.members.values()].find(member => member !== cluster.leader)!
  const ticket = cluster.read(follower)
  cluster.until(() => follower.reads.length > 0, 10_000)
  t.match(follower.reads, [{ ticket }])
})

t.test('a leader transfers leadership to a distant voter while it gets writes', async t => {
  const cluster = new DelayedCluster({ count: 3 }, { writeMs: 20, oneWayMs: 190 })
  cluster.until(hasLeader(cluster), 60_000)
  cluster.pass(2_000)
  const leader = cluster.leader!
  const other = [...cluster.members.values()].find(member => member !== leader)!
  cluster.put(leader)
  cluster.step(leader, { kind: 'transfer', to: other.key })
  const took = cluster.until(() => {
    cluster.put(leader)
    return other.core.status.role === 'leader'
  }, 5_000)
  t.ok(took < 1_500, `after ${took} ms`)
  t.equal(other.core.status.term, leader.core.status.term, 'in the next term')
})

t.test('a leader with steady writes stays although the disks of its followers are slow', async t => {
  const cluster = new DelayedCluster({ count: 3 }, { writeMs: 5, oneWayMs: 1 })
  cluster.until(hasLeader(cluster), 60_000)
  cluster.pass(1_000)
  const leader = cluster.leader!
  const { term } = leader.core.status
  cluster.writeMsOf = () => 3_000
  for (let write = 0; write < 200; write++) {
    cluster.put(leader)
    cluster.pass(50)
  }
  t.same([cluster.leader === leader, leader.core.status.term], [true, term])
})
