// The state of the cluster as the console shows it, depending on what the browser reaches.
import { t } from 'tap'
import { type ClusterState, headlineOf, loadCluster } from '../../../lib/console/cluster/member-state.ts'
import type { NodeStatus } from '../../../lib/node/status.ts'
import type { MemberStatus } from '../../../lib/protocol/admin.ts'

const ids = ['n1', 'n2', 'n3']
const listed = ids.map(id => ({ id, address: `${id}:7001`, role: 'voter', incarnation: id }) as const)
const health = { diskStallMs: 0, stuckMs: 0, unfit: null }
const healthy = {
  ready: true,
  leader: 'n2',
  space: 'ample',
  health,
  members: listed,
  stuckVoters: [],
  silentVoters: [],
  differing: [],
  reasons: []
}

interface Reached {
  /** What the leader answers; absent if the browser does not reach it. */
  readonly members?: readonly MemberStatus[]
  /** Other nodes that the browser reaches. */
  readonly others?: readonly string[]
  /** The status of n1, which serves the page, as far as it differs from that of a healthy node. */
  readonly own?: Partial<NodeStatus>
  /** The same for n2, which leads. */
  readonly leading?: Partial<NodeStatus>
}

function unreachable(name: string): never {
  throw new Error(`no answer from ${name}`)
}

function load({ members, others = [], own, leading }: Reached): Promise<ClusterState> {
  return loadCluster({
    db: { cluster: { members: async () => [...(members ?? unreachable('the leader'))] } },
    anyMember: { status: async () => ({ ...healthy, id: 'n1', ...own }) as NodeStatus },
    fetch: async <T>(_: string, address: string) => {
      const id = address.slice(0, 2)
      if (others.includes(id)) return { ...healthy, id, ...(id === 'n2' && leading) } as T
      return unreachable(id)
    }
  })
}

async function shown(reached: Reached): Promise<object> {
  const state = await load(reached)
  return { tolerates: state.tolerates, voters: state.redundancy, texts: state.members.map(({ text }) => text) }
}

t.test('the leader tells the state of members that the browser does not reach', async t => {
  const members = listed.map(member => ({ ...member, leader: member.id === 'n2', silentMs: 10, lacks: 0 }))
  t.same(await shown({ members }), {
    tolerates: 1,
    voters: '3 voters, 3 alive, survives 1 failure',
    texts: ['follower', 'leader', 'follower']
  })
  const [first, second, third] = members as [MemberStatus, MemberStatus, MemberStatus]
  t.same(await shown({ members: [first, second, { ...third, silentMs: 60_000 }] }), {
    tolerates: 0,
    voters: '3 voters, 2 alive, survives no failure: n3 gone for 1m 0s',
    texts: ['follower', 'leader', 'unreachable for 1m 0s']
  })
})

t.test('without a way to the leader, the console claims nothing about members that it does not see', async t => {
  t.same(await shown({}), { tolerates: null, voters: null, texts: ['follower', 'leader', 'not visible from here'] })
  const own = { ready: false, reasons: ['still applying the log'] }
  t.same(await shown({ own }), {
    tolerates: null,
    voters: null,
    texts: ['still applying the log', 'leader', 'not visible from here']
  })
  t.same(await shown({ others: ['n3'] }), {
    tolerates: 1,
    voters: '3 voters, 3 alive, survives 1 failure',
    texts: ['follower', 'leader', 'follower']
  })
})

t.test('without a leader, members that do not answer are unreachable', async t => {
  const own = { ready: false, leader: null, reasons: ['no leader is known'] }
  t.same(await shown({ own }), {
    tolerates: -1,
    voters: '3 voters, 1 alive, has no majority: n2 gone, n3 gone',
    texts: ['no leader is known', 'unreachable', 'unreachable']
  })
})

t.test('a voter that helps no write to commit is not counted on', async t => {
  const members = listed.map(member => ({ ...member, leader: member.id === 'n2', silentMs: 10, lacks: 0 }))
  const leading = { silentVoters: [{ id: 'n3', silentMs: 10 }] }
  const without = (text: string, state = 'gone for 10ms') => ({
    tolerates: 0,
    voters: `3 voters, 2 alive, survives no failure: n3 ${state}`,
    texts: ['follower', 'leader', text]
  })
  t.strictSame(await shown({ members, others: ['n2'], leading }), without('unreachable for 10ms'))
  t.strictSame(await shown({ members, others: ['n2', 'n3'], leading }), without('cut off from the leader'))
  const own = { durableIndex: 5, appliedIndex: 5, progress: { idleMs: 60_000, earlierCommitIndex: 5 } }
  const ahead = { appliedIndex: 9, progress: { idleMs: 0, earlierCommitIndex: 9 } }
  t.strictSame(await shown({ members, others: ['n2'], own, leading: ahead }), {
    tolerates: 0,
    voters: '3 voters, 2 alive, survives no failure: n1 behind without progress',
    texts: ['behind without progress', 'leader', 'follower']
  })
})

t.test('a cluster without a leader is never shown in green', async t => {
  const members = listed.map(member => ({ ...member, leader: member.id === 'n2', silentMs: 10, lacks: 0 }))
  const own = { ready: false, leader: null, reasons: ['no leader is known'] }
  const electing = await load({ own, others: ['n2', 'n3'] })
  t.strictSame(headlineOf(electing), { level: 'bad', text: 'No leader: writes and linearizable reads wait' })
  t.equal((await load({ members, own, others: ['n3'] })).members[1]?.text, 'unreachable', 'the leader has just failed')
  t.equal((await load({ members, own, others: ['n2'] })).leader, 'n2', 'only the node of the page has lost it')
})

t.test('a new node is told to join a member that runs', async t => {
  const members = listed.map(member => {
    return { ...member, leader: member.id === 'n2', silentMs: member.id === 'n1' ? 60_000 : 10, lacks: 0 }
  })
  const { joinAddress } = await loadCluster({
    db: { cluster: { members: async () => members } },
    anyMember: { status: async () => ({ ...healthy, id: 'n3' }) as unknown as NodeStatus },
    fetch: async (_, address) => unreachable(address)
  })
  t.equal(joinAddress, 'n2:7001')
})

t.test('only a cluster that survives a failure is shown in green', async t => {
  const levels = [
    [5, 2, 'good', 'Survives 2 failures'],
    [3, 1, 'good', 'Survives 1 failure'],
    [3, 0, 'warn', 'Available, but survives no further failure'],
    [1, 0, 'warn', 'Available, but survives no failure'],
    [3, -1, 'bad', 'No majority: writes and linearizable reads wait'],
    [3, null, 'quiet', 'Available, but not all voters are visible from here']
  ] as const
  const state = await load({ others: ['n2', 'n3'] })
  for (const [voters, tolerates, level, text] of levels)
    t.same(headlineOf({ ...state, voters, tolerates }), { level, text })
})

t.test('the headline warns whenever a member does', async t => {
  const members = listed.map(member => ({ ...member, leader: member.id === 'n2', silentMs: 10, lacks: 0 }))
  const headline = async (reached: Reached) => headlineOf(await load({ members, others: ['n2'], ...reached }))
  const warning = (causes: string) => ({ level: 'warn', text: `Survives 1 failure. Check ${causes}` })
  const failing = { failedSave: 'the state has a cycle' }
  t.strictSame(
    await headline({ own: failing, leading: failing }),
    warning('n1 (cannot save its state), n2 (cannot save its state)')
  )
  const failedIndexes = [{ id: 'n3', name: 'rows.by.text' }]
  t.strictSame(await headline({ leading: { failedIndexes } }), warning('n3 (the index rows.by.text has failed)'))
  t.strictSame(await headline({ own: { space: 'scarce', freeBytes: 0 } }), warning('n1 (0 B of disk space left)'))
  const learner = { ...members[0]!, id: 'n4', address: 'n4:7001', role: 'learner', silentMs: 60_000 } as const
  t.strictSame(await headline({ members: [...members, learner] }), warning('n4 (unreachable for 1m 0s)'))
  t.equal(headlineOf(await load({ own: failing })).level, 'warn', 'also if some members are not visible')
})

t.test('a stuck voter counts as failed, whichever node reports it', async t => {
  const members = listed.map(member => ({ ...member, leader: member.id === 'n2', silentMs: 10, lacks: 0 }))
  const stuckMs = 70_000
  const text = 'stuck: its disk has completed no write for 1m 10s'
  t.strictSame(await shown({ members, own: { health: { diskStallMs: stuckMs, stuckMs, unfit: null } } }), {
    tolerates: 0,
    voters: '3 voters, 2 alive, survives no failure: n1 stuck for 1m 10s',
    texts: [text, 'leader', 'follower']
  })
  const third = {
    tolerates: 0,
    voters: '3 voters, 2 alive, survives no failure: n3 stuck for 1m 10s',
    texts: ['follower', 'leader', text]
  }
  t.strictSame(await shown({ members: [...members.slice(0, 2), { ...members[2]!, stuckMs }] }), third)
  t.strictSame(await shown({ own: { stuckVoters: [{ id: 'n3', stuckMs }] } }), third)
})
