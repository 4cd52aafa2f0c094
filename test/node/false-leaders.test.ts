// A node ignores a second leader of its term that is no member, unless it can be one that this log does not know yet.
import { t } from 'tap'
import { isOfFalseLeader } from '../../lib/node/peer-events.ts'
import type { Status } from '../../lib/raft/interface.ts'
import type { Append, Message } from '../../lib/raft/message.ts'
import { memberKey } from '../../lib/raft/types.ts'

const [n1, n2, n3, n7] = ['n1', 'n2', 'n3', 'n7'].map(id => memberKey(id, '0123456789abcdef')) as [
  string,
  string,
  string,
  string
]

function membershipOf(voters: readonly string[]) {
  const members = voters.map(key => ({ key, id: key.slice(0, 2), incarnation: key.slice(3), address: '' }))
  return { voters, outgoing: null, learners: [], members }
}

function isIgnored(
  voters: readonly string[],
  leader: string | null,
  from: string,
  change: { term?: number; commit?: number; message?: Message } = {}
) {
  const status = { self: n1, term: 5, leader, commit: 10, membership: membershipOf(voters) } as unknown as Status
  const { term = 5, commit = 10 } = change
  const append: Append = { kind: 'append', prev: { term: 4, index: 9 }, blocks: [], commit, round: 1, time: 1 }
  return isOfFalseLeader(status, { from, to: n1, term, message: change.message ?? append })
}

t.test('only a second leader of this term is ignored, and only if it is no member', async t => {
  const all = [n1, n2, n3]
  for (const leader of [n1, n2]) {
    t.ok(isIgnored(all, leader, n7))
    t.ok(isIgnored(all, leader, n7, { commit: 99 }), 'a term has one leader, whatever it knows')
    t.notOk(isIgnored(all, leader, n3), 'a fault of a member ends the node')
    t.notOk(isIgnored(all, leader, n7, { term: 6 }), 'a later term may have members that this log lacks')
  }
  t.notOk(isIgnored(all, null, n7))
  t.notOk(isIgnored(all, n7, n7), 'the leader that this node follows')
})

t.test('an only voter hears those that have gone on without it', async t => {
  t.ok(isIgnored([n1], n1, n7))
  t.notOk(isIgnored([n1], n1, n7, { commit: 11 }))
})

t.test('an only voter ignores snapshots of clusters that it is no member of', async t => {
  const snapshotOf = (members: readonly string[]): Message => {
    const last = { term: 5, index: 99, chain: 0 }
    const meta = { last, membership: membershipOf(members), machineVersion: 1, size: 1, hash: 0 }
    return { kind: 'snapshot', meta }
  }
  for (const leader of [n1, null]) {
    for (const term of [5, 6]) {
      t.ok(isIgnored([n1], leader, n7, { term, message: snapshotOf([n7]) }))
      t.notOk(isIgnored([n1], leader, n7, { term, message: snapshotOf([n1, n7]) }))
      t.notOk(isIgnored([n1, n2, n3], leader, n2, { term, message: snapshotOf([n2, n3]) }), 'of a member')
    }
  }
})
