// Who votes after members have come and gone: the cases of the policy, and its promises in random clusters.
import fc from 'fast-check'
import { t } from 'tap'
import { readMembership, writeMembership } from '../../lib/protocol/membership.ts'
import { defaultConfig } from '../../lib/raft/config.ts'
import { validateMembership } from '../../lib/raft/membership-change.ts'
import { retireMembers } from '../../lib/raft/retired-members.ts'
import { type MemberKey, type Membership, memberKey } from '../../lib/raft/types.ts'
import { selectVoters, type VoterSelectionView, withWantedVoters } from '../../lib/raft/voter-selection.ts'

const limits = {
  silentMsMax: defaultConfig.electionTimeoutMsMax,
  lacksMax: defaultConfig.promotionLackMax,
  awayMs: 3_000,
  goneMs: 86_400_000
}

interface Seen {
  readonly id: string
  readonly votes?: boolean
  readonly silentMs?: number
  readonly lacks?: number
  readonly stops?: boolean
  readonly zone?: string | null
  readonly priority?: number
  readonly isEphemeral?: boolean
  readonly staysLearner?: boolean
  /** The place of an earlier incarnation of this id. */
  readonly returned?: boolean
}

function clusterOf(seen: readonly Seen[], wanted?: number): [Membership, VoterSelectionView] {
  const found = new Map<MemberKey, Seen>()
  const members = seen.map(each => {
    const incarnation = (each.returned === true ? 'b' : 'a').repeat(16)
    const key = memberKey(each.id, incarnation)
    found.set(key, each)
    const member = { key, id: each.id, incarnation, address: `${each.id}:7001` }
    return each.staysLearner === true ? { ...member, staysLearner: true as const } : member
  })
  const votes = (key: MemberKey): boolean => found.get(key)!.votes === true
  const keys = members.map(({ key }) => key)
  const now = { voters: keys.filter(votes), outgoing: null, learners: keys.filter(key => !votes(key)), members }
  const view = {
    leader: keys[0]!,
    profileOf: (key: MemberKey) => {
      const { zone = null, priority = 100, isEphemeral = false } = found.get(key)!
      return { zone, priority, isEphemeral }
    },
    health: {
      silentMs: (key: MemberKey) => found.get(key)!.silentMs ?? 20,
      lacks: (key: MemberKey) => found.get(key)!.lacks ?? 0,
      isStopping: (key: MemberKey) => found.get(key)!.stops === true
    },
    limits
  }
  return [wanted === undefined ? now : { ...now, wantedVoters: wanted }, view]
}

/** The voters and learners after the change, by id; null for none. */
function after(seen: readonly Seen[], wanted?: number): string | null {
  const next = selectVoters(...clusterOf(seen, wanted))
  const ids = (keys: readonly MemberKey[]): string =>
    keys
      .map(key => key.replace(/\.a+$/, '').replace(/\.b+$/, "'"))
      .toSorted()
      .join(' ')
  return next === null ? null : `${ids(next.voters)} | ${ids(next.learners)}`
}

const voter = (id: string, rest: Partial<Seen> = {}): Seen => ({ id, votes: true, ...rest })
const learner = (id: string, rest: Partial<Seen> = {}): Seen => ({ id, ...rest })
const [one, two, three] = ['n1', 'n2', 'n3'].map(id => voter(id)) as [Seen, Seen, Seen]

t.test('each situation', async t => {
  t.equal(after([one, two, three], 3), null, 'nothing to do')
  t.equal(after([one, two, three, learner('n4')], 3), null, 'a spare stays a learner')
  t.equal(after([one, two, learner('n4')], 3), 'n1 n2 n4 | ', 'a free place is taken')
  t.equal(
    after([one, two, voter('n3', { silentMs: 3_001 }), learner('n4')], 3),
    'n1 n2 n4 | n3',
    'a silent voter is replaced'
  )
  t.equal(after([one, two, voter('n3', { silentMs: 2_000 }), learner('n4')], 3), null, 'a restart takes less')
  t.equal(
    after([one, two, voter('n3', { stops: true }), learner('n4')], 3),
    'n1 n2 n4 | n3',
    'a voter that stops is replaced'
  )
  t.equal(
    after([one, two, voter('n3', { stops: true }), learner('n4'), learner('n5', { lacks: 9 })], 3),
    'n1 n2 n5 | n3 n4',
    'by the learner that has joined last'
  )
  t.equal(after([one, two, voter('n3', { silentMs: 9e6 })], 3), null, 'never fewer voters')
  t.equal(
    after([one, two, voter('n3', { silentMs: 9e6 }), learner('n4', { lacks: 5_000 })], 3),
    null,
    'only by one that is level'
  )
  t.equal(
    after([one, two, voter('n3', { silentMs: 9e6 }), learner('n4', { staysLearner: true })], 3),
    null,
    'not by a reader'
  )
  t.equal(after([one, two, three, voter('n4'), voter('n5', { lacks: 9 })], 4), 'n1 n2 n3 n4 | n5', 'one too many')
})

t.test('a node that has lost its disk takes its own place, and its earlier incarnation is forgotten', async t => {
  const lost = [one, two, voter('n3', { silentMs: 5_000 })]
  t.equal(after([...lost, learner('n3', { returned: true, lacks: 5_000 })], 3), null)
  t.equal(after([...lost, learner('n0'), learner('n3', { returned: true })], 3), "n1 n2 n3' | n0")
})

t.test('a cluster without a wanted number follows its members through odd numbers', async t => {
  t.equal(after([one, learner('n2')], 0), null, 'two voters survive no failure')
  t.equal(after([one, learner('n2'), learner('n3')], 0), 'n1 n2 n3 | ', 'both at once')
  t.equal(after([one, two, three, learner('n4')], 0), null)
  t.equal(after([one, two, three, learner('n4'), learner('n5'), learner('n6')], 0), 'n1 n2 n3 n4 n5 | n6')
  const gone = { silentMs: 90_000_000 }
  t.equal(
    after([one, two, three, voter('n4', gone), voter('n5', gone)], 0),
    'n1 n2 n3 | ',
    'five machines became three'
  )
  t.equal(after([one, two, voter('n3', gone)], 0), null, 'and never fewer than three')
  t.equal(
    withWantedVoters(clusterOf([one, two, three])[0], null).wantedVoters,
    3,
    'an earlier release keeps its number'
  )
  t.equal(withWantedVoters(clusterOf([one, two, voter('n3'), voter('n4')])[0], null).wantedVoters, 4)
  t.equal(withWantedVoters(clusterOf([one])[0], 3).wantedVoters, 3)
})

t.test('learners that are gone are forgotten, and only a few absent ones are kept', async t => {
  const absent = (id: string, silentMs = 60_000): Seen => learner(id, { silentMs })
  t.equal(after([one, two, three, absent('n4')], 3), null)
  t.equal(after([one, two, three, absent('n4', 90_000_000)], 3), 'n1 n2 n3 | ')
  const many = [4, 5, 6, 7].map(number => absent(`n${number}`, number * 10_000))
  t.equal(after([one, two, three, ...many], 3), 'n1 n2 n3 | n4 n5 n6')
  const unheard = [4, 5, 6, 7].map(number => absent(`n${number}`))
  t.equal(after([one, two, three, ...unheard], 3), 'n1 n2 n3 | n5 n6 n7', 'a new leader keeps the last ones to join')
})

t.test('the votes are spread over the zones, and then go to the highest priority', async t => {
  const [a1, a2, b1] = [voter('a1', { zone: 'a' }), voter('a2', { zone: 'a' }), voter('b1', { zone: 'b' })]
  const [b2, c1] = [learner('b2', { zone: 'b' }), learner('c1', { zone: 'c' })]
  t.equal(after([a1, a2, b1, b2, c1], 3), 'a1 b1 c1 | a2 b2', 'a poor spread is corrected, and the leader stays')
  t.equal(after([a1, a2, b1, b2], 3), null, 'two zones allow nothing better')
  t.equal(after([a1, a2, b1, c1], 5), 'a1 b1 c1 | a2', 'also while there are too few members for the wanted voters')
  t.equal(after([a1, a2, b1, { ...c1, lacks: 5_000 }], 3), null, 'only by a learner that has caught up')
  t.equal(after([a1, a2, b1, { ...c1, staysLearner: true }], 3), null, 'not by a reader')
  t.equal(after([a1, { ...a2, stops: true }, b1, c1, b2], 3), 'a1 b1 c1 | a2 b2', 'a successor from a free zone')
  t.equal(after([a1, a2, b1, { ...b2, priority: 900 }, c1], 3), 'a1 b2 c1 | a2 b1', 'the priority counts in its zone')
  t.equal(after([one, two, three, learner('n4', { priority: 101 })], 3), 'n1 n2 n4 | n3', 'and without zones')
  t.equal(after([a1, a2, { ...b1, priority: 0 }, learner('a3', { zone: 'a' })], 3), null, 'but less than the spread')
})

t.test('an ephemeral voter that stops gives up its vote, also without a successor', async t => {
  const leaves = (id: string): Seen => voter(id, { stops: true, isEphemeral: true })
  t.equal(after([one, two, leaves('n3')], 3), 'n1 n2 | n3')
  t.equal(after([leaves('n1'), two, leaves('n3')], 3), 'n2 | n1 n3')
  t.equal(after([leaves('n1'), leaves('n2'), leaves('n3')], 3), 'n1 | n2 n3', 'the leader is the last voter')
  t.equal(after([leaves('n1')], 3), null)
  t.equal(after([one, leaves('n2'), voter('n3', { silentMs: 4_000 })], 3), 'n1 | n2 n3', 'a majority must answer')
  t.equal(after([leaves('n1'), voter('n2', { stops: true }), leaves('n3')], 3), 'n2 | n1 n3', 'a disk that stays')
  t.equal(after([one, two, voter('n3', { isEphemeral: true, silentMs: 4_000 })], 3), null, 'silence is no stop')
  t.equal(after([one, two, voter('n3', { stops: true })], 3), null, 'other nodes keep their votes')
})

t.test('a learner gets no vote beside a running voter with its id', async t => {
  const twin = learner('n2', { returned: true })
  t.equal(after([one, two, voter('n3', { silentMs: 4_000 }), twin, learner('n4')], 3), "n1 n2 n4 | n2' n3")
})

const seenMember = fc.record({
  votes: fc.boolean(),
  silentMs: fc.constantFrom(20, 2_000, 4_000, 90_000_000),
  lacks: fc.constantFrom(0, 50, 5_000),
  stops: fc.boolean(),
  staysLearner: fc.boolean(),
  zone: fc.constantFrom(null, 'a', 'b', 'c'),
  priority: fc.constantFrom(0, 100, 100, 200)
})

t.test('in any cluster, the change is valid, never takes the majority away, and is followed by rest', async t => {
  fc.assert(
    fc.property(fc.array(seenMember, { maxLength: 8 }), fc.constantFrom(0, 1, 2, 3, 4, 5), (others, wanted) => {
      const seen = [
        voter('n0'),
        ...others.map((each, at) => ({ ...each, id: `n${at + 1}`, staysLearner: each.staysLearner && !each.votes }))
      ]
      const [now, view] = clusterOf(seen, wanted)
      const next = selectVoters(now, view)
      if (next === null) return
      t.equal(validateMembership(now, next), null)
      const isPresent = (key: MemberKey): boolean =>
        !view.health.isStopping(key) && view.health.silentMs(key) <= limits.awayMs
      const present = (keys: readonly MemberKey[]): number => keys.filter(isPresent).length
      t.ok(
        next.voters.length >= Math.min(now.voters.length, wanted === 0 ? 3 : wanted),
        'the number never falls below the wanted one'
      )
      const margin = (keys: readonly MemberKey[]): number => present(keys) - Math.floor(keys.length / 2) - 1
      t.ok(
        next.voters.length < now.voters.length || margin(next.voters) >= margin(now.voters),
        'it survives as many failures'
      )
      t.equal(selectVoters(next, view), null, 'one change is enough')
    }),
    { numRuns: 500 }
  )
})

t.test(
  'only an ephemeral learner that stops is retired, and any later leader removes it unless it returns',
  async t => {
    const stopping = { stops: true, isEphemeral: true }
    const away = { silentMs: limits.awayMs + 1 }
    for (const seen of [{ stops: true }, { isEphemeral: true }, { ...stopping, votes: true }])
      t.equal(
        retireMembers(...clusterOf([one, learner('n2', { ...seen, ...away })]), () => false),
        null
      )
    for (const staysLearner of [false, true]) {
      const [before, view] = clusterOf([one, learner('n2', { ...stopping, staysLearner })])
      const marked = readMembership(writeMembership(retireMembers(before, view, () => true)!))
      const later = (seen: Partial<Seen>, isConnected: boolean) =>
        retireMembers(marked, clusterOf([one, learner('n2', { lacks: Infinity, ...seen })])[1], () => isConnected)
      t.strictSame(marked.members[1], { ...before.members[1], isRetired: true })
      t.equal(later({ silentMs: limits.awayMs }, false), null, 'it may be restarting')
      t.equal(later({ lacks: 0, stops: true }, true), null, 'it is still stopping')
      t.equal(later(away, true), null, 'it may be receiving a snapshot')
      t.strictSame(later({ lacks: 5 }, true), before, 'it has returned')
      t.strictSame(later(away, false), clusterOf([one])[0])
    }
  }
)
