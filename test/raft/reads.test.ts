// Reads at every member of clusters of every shape. The leader, a follower and a learner get a read index in different
// ways, some of them without a round, and all of these ways must obey the same rules.
import fc from 'fast-check'
import { t } from 'tap'
import { Random } from '../../lib/base/random.ts'
import { leaseMsDefault } from '../../lib/raft/config.ts'
import type { Envelope } from '../../lib/raft/message.ts'
import type { Membership } from '../../lib/raft/types.ts'
import { CoreCluster, type Member, membershipOf } from '../helpers/raft/raft-cluster.ts'
import { reportCases } from '../tools/runner/property-cases.ts'

const runs = Number(process.env['FC_RUNS'] ?? 300)

/** Whether a member votes before and after a change of the membership, and where a partition puts it. */
interface MemberPlan {
  readonly votesBefore: boolean
  readonly votesAfter: boolean
  readonly isWithLeader: boolean
}

/** The first member is the leader. */
type Shape = readonly MemberPlan[]

const memberPlans = [true, false].flatMap(votesBefore =>
  [true, false].flatMap(votesAfter => [true, false].map(isWithLeader => ({ votesBefore, votesAfter, isWithLeader })))
)
const leaderPlans = memberPlans.filter(({ votesBefore, isWithLeader }) => votesBefore && isWithLeader)
const keepsVoter = (shape: Shape): boolean => shape.some(({ votesAfter }) => votesAfter)

/** Returns all ways to choose `count` plans, with repetitions and regardless of their order. */
function combinations(plans: Shape, count: number): Shape[] {
  if (count === 0) return [[]]
  return plans.flatMap((plan, at) => combinations(plans.slice(at), count - 1).map(rest => [plan].concat(rest)))
}

function leaderHasMajority(shape: Shape, votes: 'votesBefore' | 'votesAfter'): boolean {
  const voters = shape.filter(plan => plan[votes])
  return 2 * voters.filter(({ isWithLeader }) => isWithLeader).length > voters.length
}

interface LedCluster {
  readonly cluster: CoreCluster
  readonly leader: Member
  readonly members: readonly Member[]
  readonly target: Membership
  readonly staysOnItsSide: (link: Pick<Envelope, 'from' | 'to'>) => boolean
}

function startCluster(shape: Shape, seed = 1, leaseMs = 0): LedCluster {
  const numbersOf = (isChosen: (plan: MemberPlan) => boolean): number[] =>
    shape.flatMap((plan, at) => (isChosen(plan) ? [at + 1] : []))
  const learners = numbersOf(({ votesBefore }) => !votesBefore)
  const cluster = new CoreCluster({ count: shape.length, learners, seed, config: { leaseMs } })
  const leader = cluster.member(1)
  cluster.campaign(leader)
  // A leader accepts changes only after the voters have answered a heartbeat.
  cluster.run(3 * cluster.config.heartbeatMs)
  const side = new Set(numbersOf(({ isWithLeader }) => isWithLeader).map(number => cluster.member(number).key))
  const [voters, others] = [numbersOf(({ votesAfter }) => votesAfter), numbersOf(({ votesAfter }) => !votesAfter)]
  return {
    cluster,
    leader,
    members: [...cluster.members.values()],
    target: membershipOf(voters, null, others),
    staysOnItsSide: ({ from, to }) => side.has(from) === side.has(to)
  }
}

t.test('a read at any member is confirmed exactly if its leader reaches a majority of each set of voters', async t => {
  const shapes = [0, 1, 2, 3, 4]
    .flatMap(count => combinations(memberPlans, count))
    .flatMap(others => leaderPlans.map(leader => [leader].concat(others)))
    .filter(keepsVoter)
  const wrong = shapes.filter(shape => {
    const { cluster, leader, members, target, staysOnItsSide } = startCluster(shape)
    // Without syncs nothing is committed, so the joint configuration stays.
    cluster.autoFlush = false
    cluster.change(leader, target)
    cluster.settle()
    for (const member of members) cluster.read(member)
    cluster.run(cluster.config.heartbeatMs, staysOnItsSide)
    const hasQuorum = leaderHasMajority(shape, 'votesBefore') && leaderHasMajority(shape, 'votesAfter')
    return members.some(({ reads }, at) => reads.length !== Number(hasQuorum && shape[at]!.isWithLeader))
  })
  t.strictSame(wrong.slice(0, 3), [])
  reportCases(t, shapes.length)
})

/** Each makes the first member a leader that must confirm no read, and returns what ends that. */
const obstacles: Readonly<Record<string, (cluster: CoreCluster, leader: Member) => () => void>> = {
  'has committed nothing in its term': (cluster, leader) => {
    cluster.proposesNoop = false
    cluster.campaign(leader)
    return () => {
      cluster.proposesNoop = true
      cluster.turn(leader)
    }
  },
  'may have lost its backup to another cluster': (cluster, leader) => {
    cluster.campaign(leader)
    cluster.settle()
    cluster.step(leader, { kind: 'limit', index: null })
    return () => cluster.step(leader, { kind: 'limit', index: Number.POSITIVE_INFINITY })
  }
}

for (const [name, obstruct] of Object.entries(obstacles)) {
  t.test(`the reads of all members wait while the leader ${name}`, async t => {
    for (const voters of [1, 2, 3, 4, 5]) {
      const cluster = new CoreCluster({ count: voters + 1, learners: [voters + 1] })
      const members = [...cluster.members.values()]
      const countAnswered = (): number => {
        cluster.run(3 * cluster.config.heartbeatMs)
        return members.filter(({ reads }) => reads.length > 0).length
      }
      const lift = obstruct(cluster, cluster.member(1))
      cluster.run(3 * cluster.config.heartbeatMs)
      for (const member of members) cluster.read(member)
      t.equal(countAnswered(), 0, `${voters} voters`)
      lift()
      t.equal(countAnswered(), members.length)
    }
  })
}

t.test('no member serves a stale read when a partition interrupts a change of the membership', async t => {
  const others = fc.array(fc.constantFrom(...memberPlans), { minLength: 2, maxLength: 6 })
  const shapes = fc
    .tuple(fc.constantFrom(...leaderPlans), others)
    .map(([leader, rest]) => [leader].concat(rest))
    .filter(shape => keepsVoter(shape) && !leaderHasMajority(shape, 'votesBefore'))
  const rolesBehindDeposedLeader = new Set<string>()
  // The checker of the cluster throws for a read that misses an earlier commit.
  const property = fc.property(fc.noBias(shapes), fc.nat(), fc.boolean(), (shape, seed, hasLeases) => {
    const leaseMs = hasLeases ? leaseMsDefault : 0
    const { cluster, leader, members, target, staysOnItsSide } = startCluster(shape, seed, leaseMs)
    const random = new Random(seed, 'reads')
    const readEverywhere = (): number[] => members.map(member => cluster.read(member))
    const isWithLeader = ({ key }: Member): boolean => staysOnItsSide({ from: leader.key, to: key })
    readEverywhere()
    cluster.change(leader, target)
    for (let left = random.below(8 * members.length); left > 0; left--) cluster.deliver(0)

    const late = cluster.network.splice(0)
    for (const member of members) {
      if (!isWithLeader(member)) cluster.step(member, { kind: 'link-closed', peer: leader.key })
      else if (member !== leader && random.chance(0.2)) cluster.restart(member)
    }
    cluster.run(leaseMs + 2 * cluster.config.heartbeatMs, staysOnItsSide)
    for (const each of cluster.leaders) cluster.put(each)
    cluster.settle(staysOnItsSide)
    if (cluster.leaders.length > 1)
      for (const { core } of members.filter(isWithLeader)) rolesBehindDeposedLeader.add(core.status.role)
    const tickets = readEverywhere()
    cluster.settle(staysOnItsSide)
    for (const envelope of late) {
      cluster.network.unshift(envelope)
      cluster.deliver(0)
      cluster.settle(staysOnItsSide)
    }

    const isAnswered = (): boolean =>
      members.every(({ reads }, at) => reads.some(({ ticket }) => ticket === tickets[at]))
    for (const end = cluster.now + 20_000; cluster.now < end && !isAnswered(); ) cluster.run(200)
    return isAnswered()
  })
  fc.assert(property, { numRuns: runs })
  for (const role of ['leader', 'follower', 'learner'])
    t.ok(rolesBehindDeposedLeader.has(role), `a ${role} has read without knowing of the later leader`)
  reportCases(t, runs)
})
