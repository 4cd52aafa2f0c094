// Membership changes: which are allowed, their steps through joint consensus, and which members count in each.
import fc from 'fast-check'
import { t } from 'tap'
import { hasQuorum } from '../../lib/raft/membership.ts'
import {
  finalConfiguration,
  firstConfiguration,
  validateMembership,
  validateQuorumAfterChange
} from '../../lib/raft/membership-change.ts'
import { type AppendReply, outdatedReject } from '../../lib/raft/message.ts'
import type { MemberKey, Membership } from '../../lib/raft/types.ts'
import { CoreCluster, keyOf, type Member, membershipOf } from '../helpers/raft/raft-cluster.ts'
import { SingleCore } from '../helpers/raft/single-core.ts'

const limits = { silentMsMax: 1000, lacksMax: 100 }
const healthy = { silentMs: () => 0, lacks: () => 0, isStopping: () => false }

const numbers = fc.subarray([1, 2, 3, 4, 5], { minLength: 1 })
/** A configuration that is not joint. */
const configuration = fc.tuple(numbers, fc.subarray([1, 2, 3, 4, 5, 6])).map(([voters, learners]) =>
  membershipOf(
    voters,
    null,
    learners.filter(number => !voters.includes(number))
  )
)

function subsets(keys: readonly MemberKey[]): MemberKey[][] {
  return keys.reduce<MemberKey[][]>((all, key) => [...all, ...all.map(set => [...set, key])], [[]])
}

t.test('any two quorums of consecutive configurations share a member', async t => {
  fc.assert(
    fc.property(configuration, configuration, (now, target) => {
      const steps = [now, firstConfiguration(now, target)]
      if (steps[1]!.outgoing !== null) steps.push(finalConfiguration(steps[1]!))
      const everybody = [1, 2, 3, 4, 5, 6].map(keyOf)
      for (const [at, next] of steps.slice(1).entries()) {
        const before = steps[at]!
        for (const one of subsets(everybody)) {
          if (!hasQuorum(before, key => one.includes(key))) continue
          const others = everybody.filter(key => !one.includes(key))
          if (hasQuorum(next, key => others.includes(key))) return false
        }
      }
      return true
    }),
    { numRuns: 150 }
  )
  t.pass()
})

t.test('the steps end in the requested configuration, and list each member once', async t => {
  fc.assert(
    fc.property(configuration, configuration, (now, target) => {
      const first = firstConfiguration(now, target)
      const last = first.outgoing === null ? first : finalConfiguration(first)
      const keys = first.members.map(({ key }) => key)
      const named = [...first.voters, ...(first.outgoing ?? []), ...first.learners]
      return (
        last.voters.join() === target.voters.join() &&
        last.learners.join() === target.learners.join() &&
        last.members
          .map(({ key }) => key)
          .toSorted()
          .join() ===
          target.members
            .map(({ key }) => key)
            .toSorted()
            .join() &&
        new Set(keys).size === keys.length &&
        named.every(key => keys.includes(key))
      )
    })
  )
  t.pass()
})

t.test('contradictory configurations are refused', async t => {
  const now = membershipOf([1, 2, 3], null, [4])
  const fault = (target: Membership): string | null => validateMembership(now, target)
  t.equal(fault(membershipOf([1, 2, 3, 4])), null)
  t.equal(fault(membershipOf([], null, [1, 2, 3])), 'the last voter cannot be removed')
  t.equal(fault(membershipOf([1, 2, 3, 5])), 'n5 has to be a learner before it is a voter')
  t.equal(fault(membershipOf([1, 2], [1, 2, 3])), 'a change leads to a configuration that is not joint')
  t.equal(fault({ ...membershipOf([1, 2]), learners: [keyOf(2)] }), 'a member is a voter or a learner, and once')
  t.equal(fault({ ...membershipOf([1, 2]), members: [] }), 'each member is a voter or a learner')
  const twice = membershipOf([1, 2, 3, 4])
  const [first, second, ...rest] = twice.members
  t.equal(fault({ ...twice, members: [first!, { ...second!, id: 'n1' }, ...rest] }), 'two members have one id')
  const { address } = first!
  t.equal(fault({ ...twice, members: [first!, { ...second!, address }, ...rest] }), 'two members have one address')
})

t.test('a change is refused if it would leave no healthy majority, or promote a learner that lags', async t => {
  const now = membershipOf([1, 2, 3], null, [4])
  const silent = (...gone: number[]) => ({
    ...healthy,
    silentMs: (key: MemberKey) => (gone.map(keyOf).includes(key) ? 1001 : 1000)
  })
  t.equal(validateQuorumAfterChange(now, membershipOf([1, 2, 3, 4]), healthy, limits), null)
  t.equal(
    validateQuorumAfterChange(now, membershipOf([1, 2], null, [4]), silent(3), limits),
    null,
    'a failed member can be removed'
  )
  const text = 'the remaining voters would have no healthy majority: n2 not reachable'
  t.equal(validateQuorumAfterChange(now, membershipOf([1, 2], null, [4]), silent(2), limits), text)
  const lag = (lacks: number) => ({ ...healthy, lacks: (key: MemberKey) => (key === keyOf(4) ? lacks : 0) })
  t.equal(validateQuorumAfterChange(now, membershipOf([1, 2, 3, 4]), lag(100), limits), null)
  t.equal(
    validateQuorumAfterChange(now, membershipOf([1, 2, 3, 4]), lag(101), limits),
    'n4 has not caught up: it lags by 101 records'
  )
  t.equal(validateQuorumAfterChange(now, membershipOf([1, 2, 3, 4]), silent(4), limits), 'n4 is not reachable')
  const learners = membershipOf([1, 2, 3], null, [4, 5])
  t.equal(
    validateQuorumAfterChange(now, learners, silent(2, 3), limits),
    null,
    'learners can always be added and removed'
  )
})

/** A cluster of so many whose members have all entries of the leader. */
function leading(count: number, options: { readonly voters?: number } = {}): { cluster: CoreCluster; leader: Member } {
  const cluster = new CoreCluster({ count, ...options })
  cluster.run(3000)
  const leader = cluster.leader!
  cluster.put(leader)
  cluster.run(300)
  return { cluster, leader }
}

/** Requests a change, and delivers messages until its joint configuration is in the log of the leader. */
function propose(cluster: CoreCluster, leader: Member, target: Membership): number {
  const ticket = cluster.change(leader, target)
  while (leader.core.status.membership.outgoing === null) cluster.deliver(0)
  return ticket
}

function outcomeOf(member: Member, ticket: number): string {
  const outcome = member.changes.find(change => change.ticket === ticket)
  return outcome === undefined ? 'open' : outcome.kind === 'refused' ? outcome.text : outcome.kind
}

t.test(
  'a leader changes members only after it has committed an entry of its term, and one change at a time',
  async t => {
    const node = new SingleCore()
    node.lead()
    node.step({ kind: 'change', ticket: 1, target: membershipOf([1, 2]) })
    const early = { ticket: 1, kind: 'refused', wait: true, text: 'this leader has committed nothing in its term yet' }
    t.same(node.readies.at(-1)!.changeResults, [early])
    t.equal(node.core.status.membershipToPropose, null)
    node.propose()
    node.now++
    node.reply(2, 1)
    node.step({ kind: 'change', ticket: 2, target: membershipOf([1, 2]) })
    t.match(node.readies.at(-1)!.changeResults, [
      { wait: true, text: 'this leader does not know yet which voters are reachable' }
    ])
    node.reply(3, 1)
    node.step({ kind: 'change', ticket: 3, target: membershipOf([1, 2]) })
    t.equal(node.core.status.membershipToPropose, null, 'a majority of the new voters must answer first')
    node.reply(2, 1, { round: 1 })
    t.same(node.core.status.membershipToPropose, {
      ...membershipOf([1, 2, 3]),
      voters: [keyOf(1), keyOf(2)],
      outgoing: membershipOf([1, 2, 3]).voters
    })
    node.step({ kind: 'change', ticket: 4, target: membershipOf([1, 3]) })
    t.match(node.readies.at(-1)!.changeResults, [{ ticket: 4, wait: true, text: 'another change is in progress' }])
    node.propose(1, node.core.status.membershipToPropose)
    t.equal(node.core.status.membershipToPropose, null, 'the joint configuration must be committed first')
    t.throws(() => node.propose(1, membershipOf([1])), /only when it owes one/)
  }
)

t.test('concurrent changes by two leaders cannot both be committed', async t => {
  // The counterexample of 2015: four members; one leader adds a fifth, the next one removes one.
  const { cluster, leader } = leading(5, { voters: 4 })
  const others = [...cluster.members.values()].filter(member => member !== leader)
  const ticket = cluster.change(leader, membershipOf([1, 2, 3, 4], null, [5]))
  cluster.run(300)
  t.equal(outcomeOf(leader, ticket), 'settled')
  // It proposes to add a voter and is cut off with it; the others elect another, which removes one.
  const reaches = ({ from, to }: { from: MemberKey; to: MemberKey }): boolean => {
    const apart = [leader.key, keyOf(5)]
    return apart.includes(from) === apart.includes(to)
  }
  const lost = propose(cluster, leader, membershipOf([1, 2, 3, 4, 5]))
  cluster.run(5000, reaches)
  const next = cluster.leader!
  t.not(next, leader)
  const three = [1, 2, 3, 4].filter(number => keyOf(number) !== leader.key)
  const wanted = cluster.change(next, membershipOf(three, null, [5]))
  cluster.run(300, reaches)
  t.equal(outcomeOf(next, wanted), 'settled')
  t.equal(outcomeOf(leader, lost), 'lost', 'its caller learns that the fate is unknown')
  cluster.run(5000)
  t.same(cluster.leader!.core.status.membership.voters, three.map(keyOf))
  t.ok(others.every(({ core }) => core.status.commit === next.core.status.commit || core.status.role === 'follower'))
})

t.test('the next leader completes a change that its predecessor began', async t => {
  const { cluster, leader } = leading(4, { voters: 3 })
  cluster.change(leader, membershipOf([1, 2, 3], null, [4]))
  cluster.run(300)
  const left = [1, 2, 3, 4].filter(number => keyOf(number) !== leader.key)
  const ticket = propose(cluster, leader, membershipOf(left))
  // The joint configuration reaches them all, and the leader dies before it learns so.
  cluster.settle(({ to }) => to !== leader.key)
  cluster.crash(leader)
  cluster.run(5000)
  const next = cluster.leader!
  t.same(next.core.status.membership, membershipOf(left))
  t.equal(next.core.status.commit, next.core.status.last.index)
  t.equal(outcomeOf(leader, ticket), 'open')
  cluster.restart(leader)
  cluster.run(5000)
  t.equal(cluster.leader, next, 'a removed member that restarts with its old log causes no election')
})

t.test('a leader that removes itself steps down when that is committed', async t => {
  const { cluster, leader } = leading(3)
  const left = [1, 2, 3].filter(number => keyOf(number) !== leader.key)
  const ticket = cluster.change(leader, membershipOf(left))
  cluster.run(2000)
  t.equal(outcomeOf(leader, ticket), 'settled')
  t.equal(leader.core.status.role, 'follower')
  t.equal(leader.core.wakeAt(), Number.POSITIVE_INFINITY, 'it never campaigns again')
  const next = cluster.leader!
  t.ok(left.map(keyOf).includes(next.key))
  t.ok(cluster.put(next))
  cluster.run(300)
  t.equal(next.core.status.commit, next.core.status.last.index)
})

t.test('a removed member learns of its removal from the leader', async t => {
  const { cluster, leader } = leading(3)
  const out = [...cluster.members.values()].find(member => member !== leader)!
  const left = [1, 2, 3].filter(number => keyOf(number) !== out.key)
  cluster.change(leader, membershipOf(left))
  cluster.run(1000)
  const { membership, commit } = out.core.status
  t.same(membership, membershipOf(left))
  t.ok(commit >= 4, 'it has learned that the configuration without it is committed')
  t.notOk(leader.core.status.peers.includes(out.key), 'and gets no more entries')
})

t.test('a leader soon stops sending to a removed member that is unreachable', async t => {
  const { cluster, leader } = leading(3)
  const out = [...cluster.members.values()].find(member => member !== leader)!
  const left = [1, 2, 3].filter(number => keyOf(number) !== out.key)
  cluster.change(leader, membershipOf(left))
  const reaches = ({ from, to }: { from: MemberKey; to: MemberKey }): boolean => from !== out.key && to !== out.key
  cluster.run(100, reaches)
  t.ok(leader.core.status.peers.includes(out.key))
  cluster.run(1000, reaches)
  t.notOk(leader.core.status.peers.includes(out.key))
})

t.test('a removed member can be admitted again in the turn in which its time ends', async t => {
  const { cluster, leader } = leading(3)
  const [stays, out] = [1, 2, 3].filter(number => keyOf(number) !== leader.key) as [number, number]
  const self = 6 - stays - out
  const reaches = ({ from, to }: { from: MemberKey; to: MemberKey }): boolean =>
    from !== keyOf(out) && to !== keyOf(out)
  cluster.change(leader, membershipOf([self, stays]))
  cluster.run(500, reaches)
  const ticket = cluster.change(leader, membershipOf([self, stays], null, [out]))
  const isReply = ({ to }: { to: MemberKey }): boolean => to === leader.key
  while (!isReply(cluster.network[0]!)) cluster.deliver(0)
  const envelope = cluster.network.shift()!
  cluster.now += 200
  leader.core.step({ kind: 'receive', envelope }, cluster.now)
  cluster.step(leader, { kind: 'time' })
  cluster.run(500)
  t.equal(outcomeOf(leader, ticket), 'settled')
  t.equal(leader.core.status.match(keyOf(out)), leader.core.status.last.index)
})

t.test('a learner that has not received its promotion yet votes', async t => {
  const { cluster, leader } = leading(3, { voters: 2 })
  cluster.change(leader, membershipOf([1, 2], null, [3]))
  cluster.run(300)
  const learner = cluster.member(3)
  t.equal(learner.core.status.role, 'learner')
  cluster.change(leader, membershipOf([1, 2, 3]))
  cluster.run(1000, ({ to }) => to !== learner.key)
  const other = [...cluster.members.values()].find(member => member !== leader && member !== learner)!
  t.ok(other.core.status.membership.voters.includes(learner.key))
  cluster.crash(leader)
  cluster.run(5000)
  t.equal(cluster.leader, other, 'two of three are a majority')
})

t.test('a failed learner does not prevent commits', async t => {
  const { cluster, leader } = leading(4, { voters: 3 })
  cluster.crash(cluster.member(4))
  cluster.change(leader, membershipOf([1, 2, 3], null, [4]))
  cluster.run(300)
  t.ok(cluster.put(leader))
  cluster.run(300)
  t.equal(leader.core.status.commit, leader.core.status.last.index)
  const ticket = cluster.change(leader, membershipOf([1, 2, 3, 4]))
  cluster.run(3000)
  t.match(outcomeOf(leader, ticket), /^n4 (is not reachable|has not caught up)/)
})

t.test('a truncated configuration is no longer in force, nor are the roles that it gave', async t => {
  const { cluster, leader } = leading(5)
  const five = [1, 2, 3, 4, 5]
  const near = [...cluster.members.values()].find(member => member !== leader)!
  const apart = [leader.key, near.key]
  const reaches = ({ from, to }: { from: MemberKey; to: MemberKey }): boolean =>
    apart.includes(from) === apart.includes(to)
  propose(
    cluster,
    leader,
    membershipOf(
      five.filter(number => keyOf(number) !== near.key),
      null,
      [five.find(number => keyOf(number) === near.key)!]
    )
  )
  cluster.run(500, reaches)
  t.ok(near.core.status.membership.outgoing !== null, 'joint, on a minority')
  cluster.run(5000, reaches)
  cluster.run(5000)
  t.same(near.core.status.membership.voters, five.map(keyOf))
  t.equal(near.core.status.membership.outgoing, null)
  t.not(near.core.status.role, 'learner')
})

t.test('a change that would leave no healthy majority is refused', async t => {
  const { cluster, leader } = leading(3)
  const others = [...cluster.members.values()].filter(member => member !== leader)
  cluster.crash(others[0]!)
  cluster.run(2000)
  const one = [1, 2, 3].find(number => keyOf(number) === others[1]!.key)!
  const left = [1, 2, 3].filter(number => number !== one)
  const ticket = cluster.change(leader, membershipOf(left))
  cluster.run(300)
  t.match(outcomeOf(leader, ticket), /no healthy majority/)
  t.same(leader.core.status.membership, membershipOf([1, 2, 3]), 'nothing has changed')
})

t.test('a voter that is lost just before a change does not become one of two', async t => {
  const { cluster, leader } = leading(3)
  const others = [...cluster.members.values()].filter(member => member !== leader)
  // Its last answer is on its way when it is lost.
  cluster.put(leader)
  cluster.crash(others[0]!)
  const left = [1, 2, 3].filter(number => keyOf(number) !== others[1]!.key)
  const ticket = cluster.change(leader, membershipOf(left))
  cluster.run(300)
  t.same(leader.core.status.membership, membershipOf([1, 2, 3]))
  t.ok(cluster.put(leader), 'writes go on meanwhile')
  cluster.run(2000)
  t.match(outcomeOf(leader, ticket), /no healthy majority/)
  t.equal(leader.core.status.commit, leader.core.status.last.index)
})

t.test('a leader refuses changes while it transfers leadership', async t => {
  const { cluster, leader } = leading(3)
  const other = [...cluster.members.values()].find(member => member !== leader)!
  other.slow = true
  cluster.put(leader)
  cluster.step(leader, { kind: 'transfer', to: other.key })
  const ticket = cluster.change(leader, membershipOf([1, 2]))
  t.equal(outcomeOf(leader, ticket), 'leadership is being transferred')
})

t.test('a read ends although the only voter that it waits for is removed', async t => {
  const { cluster, leader } = leading(2)
  const other = [...cluster.members.values()].find(member => member !== leader)!
  const number = [1, 2].find(each => keyOf(each) === leader.key)!
  propose(cluster, leader, membershipOf([number]))
  const { round } = leader.core.stateSummary()
  const ticket = cluster.read(leader)
  // The other voter stores the first configuration of the change, and ends before it answers the read.
  cluster.settle(({ message }) => !(message.kind === 'append' && message.round > round))
  cluster.crash(other)
  cluster.run(3_000)
  t.same(leader.core.status.membership, membershipOf([number]))
  t.match(leader.reads, [{ ticket }])
  const next = cluster.read(leader)
  t.match(leader.reads, [Object, { ticket: next }])
})

t.test('a change leaves no voters that could not elect a leader without the others', async t => {
  const node = new SingleCore({ log: [1] })
  node.lead()
  node.propose()
  const { index } = node.core.status.last
  const text = /no healthy majority: they do not answer, or need data of the others first/
  /** Whether the leader begins a change to voter 2 alone, which answers so. */
  const begins = (answer: Partial<AppendReply>, needsState = false): boolean => {
    node.now++
    node.reply(2, index)
    node.reply(3, index)
    node.step({ kind: 'change', ticket: 1, target: membershipOf([2]) })
    const { round } = node.core.stateSummary()
    if (needsState) node.receive(2, node.core.status.term, { kind: 'snapshot-reply', installed: 0 })
    node.reply(2, index, { round, ...answer })
    return node.core.status.membershipToPropose !== null
  }
  const refuse = (): void => {
    for (const ms of [600, 600]) {
      node.now += ms
      node.reply(3, index)
      node.step({ kind: 'time' })
    }
    t.match(node.readies.at(-1)!.changeResults, [{ ticket: 1, kind: 'refused', text }])
  }
  t.notOk(begins({ reject: outdatedReject }), 'its directory is outdated')
  refuse()
  t.notOk(begins({ reject: { index, hint: { term: 1, index: 1 } } }), 'its log may lack entries')
  refuse()
  t.notOk(begins({}, true), 'it has lost its state')
  refuse()
  node.receive(2, node.core.status.term, { kind: 'snapshot-reply', installed: index })
  t.ok(begins({}))
})

t.test('a joint configuration stays until its new voters can go on alone', async t => {
  const node = new SingleCore({ log: [1] })
  node.lead()
  node.propose()
  node.now++
  for (const peer of [2, 3]) node.reply(peer, 2)
  node.step({ kind: 'change', ticket: 1, target: membershipOf([2]) })
  const { round } = node.core.stateSummary()
  node.reply(2, 2, { round })
  const { index } = node.propose(1, node.core.status.membershipToPropose) && node.core.status.last
  for (const peer of [2, 3]) node.reply(peer, index, { round })
  t.same(node.core.status.membershipToPropose, membershipOf([2]))
  node.step({ kind: 'peer-connected', peer: keyOf(2), boot: 2 })
  t.equal(node.core.status.membershipToPropose, null, 'it may have lost what it had')
  node.reply(2, index, { reject: outdatedReject })
  t.equal(node.core.status.membershipToPropose, null, 'it returns on an older copy of its directory')
  t.ok(node.core.needsTurn(node.now))
  node.reply(2, index)
  t.same(node.core.status.membershipToPropose, membershipOf([2]))
})
