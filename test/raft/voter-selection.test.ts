// Who votes after members have come and gone: the cases of the policy, and its promises in random clusters.
import fc from 'fast-check'
import { t } from 'tap'
import { defaultConfig } from '../../lib/raft/config.ts'
import { validateMembership } from '../../lib/raft/membership-change.ts'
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

const seenMember = fc.record({
  votes: fc.boolean(),
  silentMs: fc.constantFrom(20, 2_000, 4_000, 90_000_000),
  lacks: fc.constantFrom(0, 50, 5_000),
  stops: fc.boolean(),
  staysLearner: fc.boolean()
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
