// The consensus core, input by input: when messages are sent, which input it ignores, campaigns, reads, corrupt logs
// and timers.
import { t } from 'tap'
import { Random } from '../../lib/base/random.ts'
import { defaultConfig, validateConfig } from '../../lib/raft/config.ts'
import type { Input } from '../../lib/raft/interface.ts'
import { checkBasic, checkDelta } from '../../lib/raft/invariants.ts'
import { type Envelope, outdatedReject, type ReadIndex } from '../../lib/raft/message.ts'
import { ReadRounds } from '../../lib/raft/read-index.ts'
import { logOrigin, type Membership, unknownLogId } from '../../lib/raft/types.ts'
import { describeInput, describeReady, describeStatus } from '../helpers/raft/describe.ts'
import { CoreCluster, keyOf, membershipOf } from '../helpers/raft/raft-cluster.ts'
import { blockAfter, SingleCore, self } from '../helpers/raft/single-core.ts'

const id = (index: number, term: number): { index: number; term: number } => ({ index, term })
const kinds = (sent: readonly Envelope[]): string[] => sent.map(({ message }) => message.kind)

t.test('votes and acknowledgements are sent only after a sync', async t => {
  const node = new SingleCore()
  node.autoFlush = false
  t.same(node.vote(2, 1, logOrigin), [])
  t.same(kinds(node.flush()), ['vote-reply'])
  t.same(node.append(2, 1, logOrigin, [blockAfter(0, 1)]), [], 'no acknowledgement yet')
  t.match(node.append(2, 1, logOrigin, [], 0, 3), [{ message: { match: 0, round: 3 } }], 'a round is answered at once')
  t.match(node.flush(), [{ message: { match: 1 } }])
})

t.test('a vote that waits for its sync is dropped if the term changes', async t => {
  const node = new SingleCore()
  node.autoFlush = false
  node.vote(2, 1, logOrigin)
  node.vote(3, 2, logOrigin)
  const sent = node.flush()
  t.equal(sent.length, 1)
  t.match(sent[0], { to: keyOf(3), term: 2 })
})

t.test('all appends of a turn get one reply', async t => {
  const node = new SingleCore()
  node.append(2, 1, logOrigin, [])
  for (const at of [0, 1, 2]) {
    const message = {
      kind: 'append',
      prev: id(at, at === 0 ? 0 : 1),
      blocks: [blockAfter(at, 1)],
      commit: 0,
      round: 0,
      time: 0
    } as const
    node.core.step({ kind: 'receive', envelope: { from: keyOf(2), to: self, term: 1, message } }, node.now)
  }
  t.match(node.turn(), [{ message: { match: 3 } }])
})

t.test('an append whose blocks are not contiguous, or whose terms are impossible, is ignored', async t => {
  const node = new SingleCore({ log: [1, 2] })
  for (const [prev, blocks] of [
    [id(2, 2), [blockAfter(3, 2)]],
    [id(2, 2), [blockAfter(2, 2), blockAfter(4, 2)]],
    [id(2, 2), [blockAfter(2, 1)]],
    [id(2, 2), [blockAfter(2, 3), blockAfter(3, 2)]],
    [id(2, 2), [blockAfter(2, 4)]],
    [id(2, 9), []]
  ] as const) {
    t.same(node.append(2, 3, prev, blocks), [])
    t.same(node.core.status.last, id(2, 2))
  }
  t.equal(node.core.status.leader, null, 'nor does its sender count as the leader')
})

t.test('a message to another member is ignored', async t => {
  const node = new SingleCore()
  const message = { kind: 'append', prev: logOrigin, blocks: [], commit: 0, round: 0, time: 0 } as const
  t.same(node.step({ kind: 'receive', envelope: { from: keyOf(2), to: keyOf(3), term: 4, message } }), [])
  t.equal(node.core.status.term, 0)
})

t.test('a read-index request of a later term does not depose the leader', async t => {
  const node = new SingleCore()
  node.lead()
  node.receive(3, 9, { kind: 'read-index', number: 1 })
  t.equal(node.core.status.role, 'leader')
})

t.test(
  'a follower that forms a quorum with the leader confirms by its request that no later leader exists',
  async t => {
    const request = { kind: 'read-index', number: 7 } as const
    const answered = [{ to: keyOf(2), message: { kind: 'read-index-reply', number: 7, index: 1 } }]
    const node = new SingleCore()
    node.lead()
    node.propose()
    t.same(node.receive(2, 1, request), [], 'the leader has not committed in its term')
    node.reply(2, 1)
    t.match(node.receive(2, 1, request), answered)
    t.same(node.receive(9, 1, request), [], 'nor does the request of a node that is no voter count')
    node.reply(2, 0, { reject: outdatedReject })
    t.same(node.receive(2, 1, request), [], 'it may have voted for a later leader on another copy of its directory')

    const five = new SingleCore({ count: 5 })
    five.lead([2, 3])
    five.propose()
    for (const peer of [2, 3]) five.reply(peer, 1)
    t.same(five.receive(2, 1, request), [], 'two of five need another one')
    t.strictSame(five.reply(3, 1, { round: 1 }), [])
    t.match(five.reply(2, 1, { round: 1 }), answered)
  }
)

/** Members of the cluster that `leaderOfThree` leads. */
const readers = { leader: 1, follower: 2, learner: 4 }

/** Returns a leader that has committed in its term, and whose readers have all replied. */
function leaderOfThree(): SingleCore {
  const node = new SingleCore({ membership: membershipOf([1, 2, 3], null, [4]) })
  node.lead()
  node.propose()
  for (const peer of [2, 4]) node.reply(peer, 1)
  return node
}

function beginRead(node: SingleCore, reader: number, term = 1): void {
  if (reader === readers.leader) node.step({ kind: 'read', ticket: 1 })
  else node.receive(reader, term, { kind: 'read-index', number: 1 })
}

function hasConfirmedRead({ readies }: SingleCore): boolean {
  const hasIndex = ({ message }: Envelope): boolean => message.kind === 'read-index-reply' && message.index !== null
  return readies.some(({ reads, send }) => reads.length > 0 || send.some(hasIndex))
}

t.test(
  'a request confirms nothing if it has another term, or if its sender has not replied since a restart',
  async t => {
    for (const term of [0, 1, 2]) {
      for (const hasRestarted of [false, true]) {
        const node = leaderOfThree()
        if (hasRestarted) node.step({ kind: 'peer-connected', peer: keyOf(readers.follower), boot: 2 })
        beginRead(node, readers.follower, term)
        t.equal(hasConfirmedRead(node), term === 1 && !hasRestarted)
      }
    }
  }
)

t.test('a voter on an older copy of its directory confirms no read beside one that does not answer', async t => {
  const outdated = { reject: outdatedReject, round: 1 }
  for (const [role, reader] of Object.entries(readers)) {
    const three = leaderOfThree()
    three.reply(2, 0, { reject: outdatedReject })
    beginRead(three, reader)
    three.reply(2, 0, outdated)
    t.notOk(hasConfirmedRead(three), `a read of the ${role} waits, because two voters may have elected a later leader`)
    three.reply(3, 1, { round: 1 })
    t.ok(hasConfirmedRead(three))
  }

  const two = new SingleCore({ count: 2 })
  two.lead()
  two.propose()
  two.reply(2, 1)
  two.step({ kind: 'read', ticket: 1 })
  two.reply(2, 0, outdated)
  t.match(two.readies.at(-1)!.reads, [{ ticket: 1, index: 1 }], 'of two, none is elected without the leader')
})

t.test('the reply to a read-index request commits what the log shares with the leader', async t => {
  const node = new SingleCore()
  node.append(2, 1, logOrigin, [blockAfter(0, 1)])
  node.step({ kind: 'read', ticket: 1 })
  const { number } = node.readies.at(-1)!.send.find(({ message }) => message.kind === 'read-index')!
    .message as ReadIndex
  node.receive(2, 1, { kind: 'read-index-reply', number, index: 5 })
  t.equal(node.commit, 1)
})

t.test('a commit index that comes alone is answered once in a heartbeat interval, and on a new connection', async t => {
  const node = new SingleCore()
  const blocks = Array.from({ length: 5 }, (_, at) => blockAfter(at, 1))
  t.same(kinds(node.append(2, 1, logOrigin, blocks)), ['append-reply'])
  const notice = (commit: number): string[] => kinds(node.append(2, 1, id(5, 1), [], commit))
  t.same(notice(1), [])
  t.equal(node.commit, 1)
  t.same(notice(1), ['append-reply'], 'a heartbeat')
  node.now += 99
  t.same(notice(2), [])
  node.now += 1
  t.same(notice(3), ['append-reply'])
  t.same(notice(4), [])
  node.step({ kind: 'peer-connected', peer: keyOf(2), boot: 1 })
  t.same(notice(5), ['append-reply'], 'the last reply may be lost')
})

t.test('acknowledgements beyond the log and of non-members do not count', async t => {
  const node = new SingleCore()
  node.lead()
  node.propose()
  node.reply(2, 5)
  node.reply(9, 1)
  t.equal(node.commit, 0)
  node.reply(2, 1)
  t.equal(node.commit, 1)
})

t.test('match returns to 0 when a peer has a new boot number, and only then', async t => {
  const node = new SingleCore()
  node.lead()
  node.propose()
  node.step({ kind: 'peer-connected', peer: keyOf(2), boot: 1 })
  node.reply(2, 1)
  node.step({ kind: 'peer-connected', peer: keyOf(2), boot: 1 })
  t.equal(node.core.status.match(keyOf(2)), 1)
  node.step({ kind: 'peer-connected', peer: keyOf(2), boot: 2 })
  t.equal(node.core.status.match(keyOf(2)), 0)
  t.equal(node.core.status.mode(keyOf(2)), 'probe')
  t.equal(node.commit, 1, 'the commit index stays')
})

t.test(
  'thesis 4.2.2: a vote depends only on log and term, also for a candidate that is not in the configuration',
  async t => {
    const stranger = 9
    const grant = [{ message: { kind: 'vote-reply', granted: true } }]
    const node = new SingleCore({ log: [1, 1] })
    t.match(node.vote(stranger, 2, { term: 1, index: 2 }, { pre: true }), grant)
    t.match(node.vote(stranger, 2, { term: 1, index: 2 }), grant)
    const better = new SingleCore({ log: [1, 1] })
    const replies = better
      .vote(stranger, 2, { term: 1, index: 1 })
      .filter(({ message }) => message.kind === 'vote-reply')
    t.match(replies, [{ message: { granted: false, reason: 'log' } }])

    const candidate = new SingleCore()
    candidate.lead([stranger])
    t.not(candidate.core.status.role, 'leader', 'a candidate counts only votes of members of its configuration')
  }
)

t.test('a closed link to the leader triggers a pre-vote within 15 ms, once per election timeout', async t => {
  const node = new SingleCore()
  node.append(2, 1, logOrigin, [])
  node.step({ kind: 'link-closed', peer: keyOf(3) })
  t.equal(node.core.status.leader, keyOf(2), 'not a link to the leader')
  node.step({ kind: 'link-closed', peer: keyOf(2) })
  t.equal(node.core.status.leader, null)
  t.ok(node.core.wakeAt() <= 15)
  t.match(node.vote(3, 2, logOrigin, { pre: true }), [{ message: { granted: true } }])
  node.append(2, 1, logOrigin, [])
  node.now = 100
  node.step({ kind: 'link-closed', peer: keyOf(2) })
  t.ok(node.core.wakeAt() > 500, 'the second close has no effect')
})

t.test('an append that arrives slowly keeps follower and leader in contact', async t => {
  const node = new SingleCore()
  node.append(2, 1, logOrigin, [blockAfter(0, 1)], 0, 3)
  node.now = 50
  t.same(node.step({ kind: 'bytes-received', peer: keyOf(2) }), [], 'no reply is needed while heartbeats arrive')
  for (node.now = 100; node.now < 10_000; node.now += 50) {
    t.same(node.step({ kind: 'time' }), [], 'no election')
    t.same(node.step({ kind: 'bytes-received', peer: keyOf(3) }), [], 'only the leader counts')
    const [reply, ...others] = node.step({ kind: 'bytes-received', peer: keyOf(2) })
    t.match(reply, { to: keyOf(2), message: { kind: 'append-reply', match: 1, reject: null, round: 3 } })
    t.same(others, [])
  }
  t.match(node.vote(3, 2, id(1, 1), { pre: true }), [{ message: { granted: false, reason: 'leader' } }])

  t.same(node.step({ kind: 'bytes-received', peer: keyOf(2) }), [], 'the leader has completed no message for too long')
  t.match(node.timeout()[0], { message: { kind: 'vote', pre: true } })
  t.same(node.step({ kind: 'bytes-received', peer: keyOf(2) }), [], 'a candidate has no leader')
  t.equal(node.core.status.role, 'pre-candidate')
  node.append(2, 1, id(1, 1), [])
  node.now += 100
  t.match(node.step({ kind: 'bytes-received', peer: keyOf(2) }), [{ to: keyOf(2) }], 'a whole append ends that')
})

t.test('a leader stays in contact with a follower whose replies wait behind a large request', async t => {
  const node = new SingleCore()
  node.lead()
  node.reply(2, 0)
  const repliedAt = node.now
  for (; node.now < repliedAt + 10_000; node.now += 50) {
    node.step({ kind: 'bytes-received', peer: keyOf(2) })
    node.step({ kind: 'time' })
    t.equal(node.core.status.role, 'leader')
  }
  for (; node.now < repliedAt + 11_500; node.now += 50) {
    node.step({ kind: 'bytes-received', peer: keyOf(2) })
    node.step({ kind: 'time' })
  }
  t.equal(node.core.status.role, 'follower', 'the follower has completed no message for too long')
})

t.test(
  'a started node that is connected to a quorum campaigns after one or two heartbeat intervals without a leader',
  async t => {
    const node = new SingleCore({ count: 5 })
    node.step({ kind: 'peer-connected', peer: keyOf(2), boot: 1 })
    t.ok(node.core.wakeAt() >= 600, 'two of five are no quorum')
    node.step({ kind: 'peer-connected', peer: keyOf(3), boot: 1 })
    t.ok(node.core.wakeAt() >= 100 && node.core.wakeAt() < 200)
    t.match(node.timeout()[0], { message: { kind: 'vote', pre: true } })

    const following = new SingleCore({ count: 3 })
    following.append(2, 1, logOrigin, [])
    following.step({ kind: 'peer-connected', peer: keyOf(2), boot: 1 })
    following.step({ kind: 'peer-connected', peer: keyOf(3), boot: 1 })
    t.ok(following.core.wakeAt() >= 600, 'a follower with a leader waits for the election timeout')

    const learner = new SingleCore({ membership: membershipOf([2, 3], null, [1]) })
    for (const peer of [2, 3]) learner.step({ kind: 'peer-connected', peer: keyOf(peer), boot: 1 })
    t.equal(
      learner.core.wakeAt(),
      new SingleCore({ membership: membershipOf([2, 3], null, [1]) }).core.wakeAt(),
      'and so does a learner'
    )
  }
)

t.test('a candidate that loses a split vote tries again after 10 to 40 ms', async t => {
  const refused = (reason: 'self' | 'log'): number => {
    const node = new SingleCore({ count: 5 })
    node.timeout()
    for (const voter of [2, 3])
      node.receive(voter, 1, { kind: 'vote-reply', pre: true, campaignNumber: 1, granted: true, reason: null })
    node.receive(4, 1, { kind: 'vote-reply', pre: false, campaignNumber: 2, granted: false, reason })
    return node.core.wakeAt() - node.now
  }
  t.ok(refused('self') >= 10 && refused('self') <= 40)
  t.ok(refused('log') >= 600)
})

t.test('votes of an earlier campaign do not count', async t => {
  const node = new SingleCore({ count: 3 })
  node.timeout()
  node.timeout()
  node.receive(2, 1, { kind: 'vote-reply', pre: true, campaignNumber: 1, granted: true, reason: null })
  t.equal(node.core.status.role, 'pre-candidate')
  node.receive(2, 1, { kind: 'vote-reply', pre: true, campaignNumber: 2, granted: true, reason: null })
  t.equal(node.core.status.role, 'candidate')
})

t.test('a member that refuses a vote for a shorter log campaigns at once, unless it has a leader', async t => {
  const node = new SingleCore({ log: [1, 1] })
  t.match(kinds(node.vote(2, 2, id(1, 1), { pre: true })), ['vote-reply', 'vote', 'vote'])
  const led = new SingleCore({ log: [1, 1] })
  led.append(3, 1, id(2, 1), [])
  t.same(kinds(led.vote(2, 2, id(1, 1), { pre: true })), ['vote-reply'])
})

t.test(
  'a member with a corrupt log votes by its last acknowledged id, and campaigns when it has the log again',
  async t => {
    const node = new SingleCore({
      log: [1, 1],
      hard: { term: 2, vote: null },
      acknowledged: id(5, 2),
      logIntact: false
    })
    t.equal(node.core.wakeAt(), Number.POSITIVE_INFINITY, 'it never campaigns')
    t.same(node.vote(2, 3, id(5, 2)), [], 'an intact log may win first')
    node.now += 3 * defaultConfig.electionTimeoutMsMax
    t.match(
      node.vote(2, 3, id(4, 2)),
      [{ message: { granted: false, reason: 'log' } }],
      'below the last acknowledged id'
    )
    t.match(node.vote(2, 4, id(5, 2)), [{ message: { granted: true } }])
    t.match(node.append(2, 4, id(2, 1), []), [{ message: { match: 2 } }])
    node.append(2, 4, id(2, 1), [blockAfter(2, 2, 3)], 5)
    t.equal(node.commit, 5)
    t.equal(node.core.status.logIntact, false, 'this leader may have more entries of earlier terms')
    node.autoFlush = false
    t.same(node.append(2, 4, id(5, 2), [blockAfter(5, 4)], 5), [])
    t.equal(node.persists.at(-1)?.markIntact, true)
    t.equal(node.core.status.logIntact, false, 'not durable')
    t.match(node.flush(), [{ message: { match: 6 } }])
    t.equal(node.core.status.logIntact, true)
    t.ok(node.core.wakeAt() < Number.POSITIVE_INFINITY)
  }
)

t.test('a corrupt log is recorded as intact before the entries that it holds are acknowledged', async t => {
  const node = new SingleCore({ log: [1, 1, 1], acknowledged: id(4, 1), logIntact: false })
  node.autoFlush = false
  node.append(2, 1, id(3, 1), [], 4)
  t.same(node.persists, [], 'the leader has committed more')
  t.strictSame(node.append(3, 2, id(3, 1), [blockAfter(3, 2)], 3), [])
  node.flush()
  t.equal(node.core.status.logIntact, true)
  const other = new SingleCore({ log: [1, 1, 2], acknowledged: id(4, 2), logIntact: false })
  other.autoFlush = false
  t.match(other.append(2, 2, id(3, 2), [], 3), [{ message: { match: 0 } }])
  t.match(other.persists, [{ markIntact: true }])
  t.match(other.flush(), [{ message: { match: 3 } }])
})

t.test('a member that has lost entries of unknown terms recovers after a read index', async t => {
  const node = new SingleCore({ log: [1, 1], acknowledged: unknownLogId, logIntact: false })
  const sent = node.append(2, 1, id(2, 1), [], 2)
  t.same(kinds(sent), ['append-reply', 'read-index'])
  t.equal(node.core.status.logIntact, false, 'the leader may be deposed')
  const asked = sent[1]!.message
  const number = asked.kind === 'read-index' ? asked.number : 0
  node.receive(2, 1, { kind: 'read-index-reply', number, index: 3 })
  t.equal(node.core.status.logIntact, false, '3 is not here yet')
  t.match(node.append(2, 1, id(2, 1), [blockAfter(2, 1)], 3), [{ message: { match: 3 } }])
  t.equal(node.core.status.logIntact, true)
})

t.test(
  'a follower requests a read index from the leader, and again with another number from the next leader',
  async t => {
    const node = new SingleCore()
    t.same(node.step({ kind: 'read', ticket: 1 }), [], 'without a leader they wait')
    const first = node.append(2, 1, logOrigin, []).find(({ message }) => message.kind === 'read-index')
    const second = node.append(3, 2, logOrigin, []).find(({ message }) => message.kind === 'read-index')
    t.equal(second?.to, keyOf(3))
    const number = (sent: Envelope | undefined): number =>
      sent?.message.kind === 'read-index' ? sent.message.number : -1
    t.not(number(first), number(second))
    node.receive(3, 2, { kind: 'read-index-reply', number: number(first), index: 7 })
    t.same(node.readies.at(-1)?.reads ?? [], [], 'a reply to an earlier request is ignored')
    node.receive(3, 2, { kind: 'read-index-reply', number: number(second), index: 7 })
    t.same(node.readies.at(-1)?.reads, [{ ticket: 1, index: 7 }])
  }
)

t.test('a member that lacks entries which its leader has committed elects no log without them', async t => {
  const node = new SingleCore({ log: [1, 1] })
  node.append(2, 1, { term: 1, index: 10 }, [], 10)
  node.now += 20_000
  t.same(node.timeout(), [], 'it does not campaign')
  const answer = (index: number, term: number): unknown => node.vote(3, term, { term: 1, index })[0]?.message
  t.match(answer(9, 8), { granted: false, reason: 'log' })
  t.match(answer(10, 9), { granted: true })
})

t.test('a pre-vote ends when a peer knows of committed entries that the log of the candidate lacks', async t => {
  const node = new SingleCore({ log: [1] })
  node.timeout()
  // The leader is back, and has committed an entry with the voter, whose earlier reply arrives late.
  node.step({ kind: 'peer-connected', peer: keyOf(3), boot: 1, committed: id(2, 1) })
  node.receive(2, 2, { kind: 'vote-reply', pre: true, campaignNumber: 1, granted: true, reason: null })
  t.match(node.core.status, { role: 'follower', term: 1 })
  node.append(3, 1, id(1, 1), [blockAfter(1, 1)], 2)
  t.equal(node.commit, 2)
})

t.test('a read-index request without a reply is repeated', async t => {
  const node = new SingleCore()
  node.append(2, 1, logOrigin, [])
  t.same(kinds(node.step({ kind: 'read', ticket: 1 })), ['read-index'])
  node.now = 500
  node.append(2, 1, logOrigin, [])
  node.now = 600
  t.equal(node.core.wakeAt(), 600)
  t.same(kinds(node.step({ kind: 'time' })), ['read-index'])
})

t.test('the number of waiting reads is limited, and a refusal names the leader', async t => {
  const node = new SingleCore({ config: { readsWaitingMax: 2 } })
  node.append(2, 1, logOrigin, [])
  for (const ticket of [1, 2, 3]) node.step({ kind: 'read', ticket })
  t.same(node.readies.at(-1)?.refused, [{ ticket: 3, leader: keyOf(2) }])
})

t.test('reads of a deposed leader are requested from the next one', async t => {
  const node = new SingleCore()
  node.lead()
  node.propose()
  node.step({ kind: 'read', ticket: 8 })
  const sent = node.append(2, 5, logOrigin, [])
  t.ok(kinds(sent).includes('read-index'))
})

t.test('a read round goes to the fastest quorum first, and to all other voters after 10 ms', async t => {
  const node = new SingleCore({ count: 5 })
  node.lead([2, 3])
  node.propose()
  for (const peer of [2, 3, 4, 5]) node.reply(peer, 1)
  for (const peer of [2, 3, 4, 5]) node.send(peer)
  const asked = (): number[] => [2, 3, 4, 5].filter(peer => node.send(peer)?.round === round)
  let round = 1
  node.step({ kind: 'read', ticket: 1 })
  t.same(asked(), [2, 3])
  node.now += 10
  t.same(
    asked().filter(peer => peer > 3),
    [4, 5]
  )
  node.reply(5, 1, { round })
  node.reply(4, 1, { round })
  round++
  node.now += 10
  for (const peer of [2, 3, 4, 5]) node.send(peer)
  node.step({ kind: 'read', ticket: 2 })
  t.same(asked(), [4, 5], 'those that answered the last round')
})

t.test('the fastest quorum stays from round to round, and is chosen anew for another membership', async t => {
  const rounds = new ReadRounds(defaultConfig)
  const askedIn = (membership: Membership): number[] => {
    rounds.add({ from: null, number: 0 })
    rounds.begin(membership, self, 0, 0)
    const asked = [2, 3, 4, 5].filter(peer => rounds.asks(keyOf(peer), 0))
    for (const peer of asked) rounds.answered(keyOf(peer), rounds.number, 0)
    rounds.finish(membership, () => false)
    return asked
  }
  const [three, five, others] = [membershipOf([1, 2, 3]), membershipOf([1, 2, 3, 4, 5]), membershipOf([1, 4, 5])]
  t.strictSame([three, three, five, five, others].map(askedIn), [[2], [2], [2, 3], [2, 3], [4]])
})

t.test('a read that arrives while the lease is renewed has its round right after that', async t => {
  const node = new SingleCore({ config: { leaseMs: 300 } })
  node.lead()
  node.propose()
  node.reply(2, 1)
  const { round } = node.send(2)!
  node.send(3)
  node.step({ kind: 'read', ticket: 1 })
  const message = { kind: 'append-reply', match: 1, reject: null, round, leaseMs: 300 } as const
  node.core.step({ kind: 'receive', envelope: { from: keyOf(2), to: self, term: 1, message } }, node.now)
  t.ok(node.core.needsTurn(node.now))
  node.turn()
  t.equal(node.send(2)?.round, round + 1)
})

t.test('late replies to an earlier round do not count for the current one', async t => {
  const node = new SingleCore({ count: 5 })
  node.lead([2, 3])
  node.propose()
  for (const peer of [2, 3]) node.reply(peer, 1)
  node.step({ kind: 'read', ticket: 1 })
  for (const peer of [2, 3]) node.reply(peer, 1, { round: 1 })
  node.step({ kind: 'read', ticket: 2 })
  node.reply(4, 1, { round: 1 })
  node.reply(5, 1, { round: 1 })
  node.reply(2, 1, { round: 2 })
  t.same(node.readies.at(-1)?.reads, [{ ticket: 1, index: 1 }], 'one of four has answered round 2')
  node.reply(3, 1, { round: 2 })
  t.same(node.readies.at(-1)?.reads, [{ ticket: 2, index: 1 }])
})

t.test('a late rejection of entries that have since been acknowledged is ignored', async t => {
  const node = new SingleCore({ log: [1, 1, 1] })
  node.lead()
  node.reply(2, 3)
  node.reply(2, 0, { reject: { index: 2, hint: id(1, 1) } })
  t.equal(node.core.status.mode(keyOf(2)), 'replicate')
  t.equal(node.core.status.match(keyOf(2)), 3)
})

t.test('a commit index is sent with the next append, or by itself after 2 ms without one', async t => {
  const node = new SingleCore()
  node.lead()
  const first = node.propose()
  for (const peer of [2, 3]) {
    node.send(peer)
    node.reply(peer, 0)
    node.send(peer, [first])
  }
  node.reply(2, 1)
  t.equal(node.commit, 1)
  t.equal(node.send(3), null)
  t.equal(node.core.wakeAt(), node.now + 2)
  node.now += 2
  t.equal(node.send(3)?.commit, 1)
  t.equal(node.send(2, [node.propose()])?.commit, 1, 'with the next append')
  t.equal(node.send(2), null)
})

t.test('an unreachable peer is probed once per heartbeat interval', async t => {
  const node = new SingleCore()
  node.lead()
  node.propose()
  node.send(2)
  node.reply(2, 1)
  t.equal(node.core.status.mode(keyOf(2)), 'replicate')
  node.step({ kind: 'unreachable', peer: keyOf(2) })
  t.ok(node.send(2), 'at once')
  node.step({ kind: 'unreachable', peer: keyOf(2) })
  t.equal(node.send(2), null)
  node.now += 100
  t.ok(node.send(2))
})

t.test('a peer that needs compacted entries waits for a snapshot, and is probed at the base of the log', async t => {
  const node = new SingleCore({ log: [1, 1, 1] })
  node.lead()
  node.propose()
  node.reply(3, 4)
  node.step({ kind: 'compacted', base: id(3, 1) })
  node.send(2)
  node.reply(2, 0, { reject: { index: 3, hint: id(1, 1) } })
  t.equal(node.core.status.mode(keyOf(2)), 'snapshot')
  node.now += 100
  t.same(node.send(2)?.prev, id(3, 1))
  t.equal(node.send(2), null)
  node.reply(2, 0, { reject: { index: 3, hint: id(1, 1) } })
  t.equal(node.send(2), null, 'at most once per heartbeat interval')
  node.reply(2, 3)
  t.equal(node.core.status.mode(keyOf(2)), 'replicate')
  t.throws(() => node.step({ kind: 'compacted', base: id(9, 1) }), /only what is committed/)
})

t.test('a peer that requested a snapshot but has caught up gets none, and can become leader', async t => {
  const node = new SingleCore()
  node.lead()
  node.propose()
  node.reply(2, 1)
  node.receive(2, node.core.status.term, { kind: 'snapshot-reply', installed: 0 })
  t.equal(node.core.status.needsSnapshot(keyOf(2)), true)
  node.receive(2, node.core.status.term, { kind: 'snapshot-reply', installed: 1 })
  t.equal(node.core.status.needsSnapshot(keyOf(2)), false)
  t.equal(node.core.status.mode(keyOf(2)), 'replicate')
  const sent = node.step({ kind: 'transfer', to: keyOf(2) })
  t.ok(JSON.stringify(sent).includes('timeout-now'))
})

t.test('only a leader changes the configuration', async t => {
  const node = new SingleCore()
  node.step({ kind: 'change', ticket: 4, target: membershipOf([1]) })
  const refused = { ticket: 4, kind: 'refused', wait: true, text: 'this node is not the leader' }
  t.same(node.readies.at(-1)?.changeResults, [refused])
})

// The quorum check of a leader once read the time twice and, by a rounding difference, was due again at once: the
// leader used a whole processor and did nothing.
t.test('after a timer input the next timer is in the future', async t => {
  const cluster = new CoreCluster({ count: 3, seed: 4 })
  const random = new Random(9)
  let turns = 0
  cluster.onStep = (_, input) => {
    if (input.kind === 'time') turns++
  }
  for (let at = 0; at < 200; at++) {
    if (random.chance(0.3) && cluster.leader !== undefined) cluster.read(cluster.leader)
    cluster.run(20, () => random.chance(0.8))
  }
  t.ok(turns > 20 && turns < 4_000, `${turns} turns of a timer in 4 s`)
})

t.test('a cluster in which only some members can reach each other elects a stable leader', async t => {
  const cluster = new CoreCluster({ count: 5, seed: 3 })
  // n1 is connected only to n3, and n3 to all others.
  const cut = new Set(['1-2', '1-4', '1-5'])
  const passes = ({ from, to }: Envelope): boolean => {
    const pair = [from, to]
      .map(key => key[1])
      .toSorted((a, b) => Number(a) - Number(b))
      .join('-')
    return !cut.has(pair)
  }
  cluster.run(3000)
  cluster.run(12_000, passes)
  const leader = cluster.leader!
  const { term, commit } = leader.core.status
  t.ok(cluster.put(leader))
  cluster.run(12_000, passes)
  t.equal(cluster.leader, leader)
  t.equal(leader.core.status.term, term)
  t.ok(leader.core.status.commit > commit)
})

t.test('inputs, outputs and status are described in one line each', async t => {
  const node = new SingleCore()
  node.lead()
  node.propose(2)
  const inputs: Input[] = [
    { kind: 'time' },
    { kind: 'read', ticket: 1 },
    { kind: 'propose', block: blockAfter(4, 2, 3) },
    { kind: 'transfer', to: null },
    { kind: 'change', ticket: 1, target: { ...membershipOf([1], [2], [3]) } },
    { kind: 'unreachable', peer: self },
    { kind: 'link-closed', peer: self },
    { kind: 'bytes-received', peer: self },
    { kind: 'peer-connected', peer: self, boot: 2 },
    { kind: 'persisted', writeId: 3 },
    { kind: 'compacted', base: logOrigin },
    { kind: 'receive', envelope: { from: self, to: keyOf(2), term: 3, message: { kind: 'timeout-now' } } }
  ]
  t.same(inputs.map(describeInput), [
    'time',
    'read 1',
    'propose 5-7@2',
    'transfer to none',
    'change 1 to voters=n1 outgoing=n2 learners=n3',
    'unreachable n1',
    'link-closed n1',
    'bytes-received n1',
    'connected n1 boot=2',
    'persisted 3',
    'compacted 0@0',
    'receive n1 -> n2 @3 timeout-now'
  ])
  t.equal(describeReady(node.readies.find(({ persist }) => persist?.blocks.length === 1)!), 'persist 2: blocks=1-2@1')
  t.equal(describeStatus(node.core.status), 'n1@1 leader leader=n1 last=2@1 durable=2 commit=0 n2:probe/0 n3:probe/0')
})

t.test('contradictory timeouts in the options are refused', async t => {
  t.equal(validateConfig(defaultConfig), null)
  for (const wrong of [
    { heartbeatMs: 0 },
    { heartbeatMs: Number.NaN },
    { electionTimeoutMsMin: 200 },
    { electionTimeoutMsMax: 700 },
    { hintMsMax: 700 },
    { voteRetryMsMax: 5 },
    { voteRetryMsMax: 800 },
    { readSpreadMs: 100 },
    { commitNoticeMs: 100 },
    { readsWaitingMax: 0 }
  ]) {
    t.type(validateConfig({ ...defaultConfig, ...wrong }), 'string', JSON.stringify(wrong))
  }
  t.throws(() => new SingleCore({ config: { heartbeatMs: 0 } }), /configuration/)
})

t.test('the invariants reject each impossible state and each impossible transition', async t => {
  const node = new SingleCore({ log: [1, 1] })
  node.lead()
  node.propose()
  node.reply(2, 3)
  const view = node.core.stateSummary()
  checkBasic(view)
  checkDelta(view, view)
  for (const wrong of [
    { commit: 9 },
    { durable: 9 },
    { term: 1 },
    { verified: 9 },
    { starts: [] },
    { membershipIndex: 9 },
    { vote: keyOf(2) },
    { hardStateDurable: false },
    { leader: null },
    { role: 'follower' as const },
    { role: 'candidate' as const },
    { peers: [{ key: keyOf(2), mode: 'probe' as const, match: 3, next: 3, boot: 0 }] },
    { peers: [{ key: keyOf(2), mode: 'replicate' as const, match: 3, next: 9, boot: 0 }] }
  ]) {
    t.throws(() => checkBasic({ ...view, ...wrong }), { name: 'AssertionError' }, JSON.stringify(wrong))
  }
  for (const wrong of [
    { term: 1 },
    { commit: 1 },
    { vote: keyOf(2) },
    { last: id(2, 1) },
    { logIntact: false },
    { durable: 1 },
    { role: 'candidate' as const },
    { peers: [{ key: keyOf(2), mode: 'probe' as const, match: 1, next: 4, boot: 0 }] }
  ]) {
    t.throws(() => checkDelta(view, { ...view, ...wrong }), { name: 'AssertionError' }, JSON.stringify(wrong))
  }
  checkDelta(view, { ...view, peers: [{ key: keyOf(2), mode: 'probe', match: 0, next: 4, boot: 1 }] })
})

t.test('a leader accepts only blocks that continue its log in its term', async t => {
  const node = new SingleCore()
  t.throws(() => node.step({ kind: 'propose', block: blockAfter(0, 1) }), /only a leader/)
  node.lead()
  t.throws(() => node.step({ kind: 'propose', block: blockAfter(0, 7) }), /own term/)
  t.throws(() => node.step({ kind: 'propose', block: blockAfter(3, 1) }), /follows the end/)
  const block = node.propose()
  t.throws(() => node.core.append(keyOf(2), [block], 0, 0), /where the logs meet/)
  node.send(2)
  node.reply(2, 0)
  t.throws(() => node.core.append(keyOf(2), [blockAfter(0, 3)], 0, 0), /begins in this log/)
  t.throws(() => node.core.append(keyOf(9), [], 0, 0), /only to its peers/)
})

t.test('a leader transfers leadership only after it has proposed its no-op', async t => {
  const node = new SingleCore()
  node.lead()
  t.equal(node.core.status.needsNoop, true)
  node.step({ kind: 'transfer', to: null })
  t.equal(node.core.status.acceptsProposals, true)
  node.propose()
  node.step({ kind: 'transfer', to: null })
  t.equal(node.core.status.acceptsProposals, false)
})
