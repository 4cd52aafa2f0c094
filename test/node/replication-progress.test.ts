// When a voter counts as stalled.
import fc from 'fast-check'
import { t } from 'tap'
import { isStalled, ReplicationProgress } from '../../lib/node/health/replication-progress.ts'

t.test('a voter is stalled exactly if it has been behind for 10 s in which it made no progress', async t => {
  const event = fc.constantFrom('commit', 'store', 'apply', 'receive', 'nothing', 'nothing')
  const property = fc.property(
    fc.array(fc.tuple(event, fc.constantFrom(1, 4_999, 5_000)), { minLength: 40 }),
    steps => {
      const [ofVoter, ofLeader] = [new ReplicationProgress(), new ReplicationProgress()]
      let [now, commit, durable, applied] = [0, 0, 0, 0]
      let waitsSince: number | null = null
      return steps.every(([kind, ms]) => {
        now += ms
        const before = durable + applied
        if (kind === 'commit') commit++
        if (kind === 'store') durable = commit
        if (kind === 'apply') applied = commit
        const isReceiving = kind === 'receive'
        if (isReceiving || durable + applied > before) waitsSince = null
        if (durable < commit || applied < commit) waitsSince ??= now
        ofVoter.record({ commit: applied, durable, applied, isReceiving }, now)
        ofLeader.record({ commit, durable: commit, applied: commit, isReceiving: false }, now)
        const voter = { durableIndex: durable, appliedIndex: applied, progress: ofVoter.status }
        const leader = { durableIndex: commit, appliedIndex: commit, progress: ofLeader.status }
        return isStalled(voter, leader) === now - (waitsSince ?? now) >= 10_000
      })
    }
  )
  t.doesNotThrow(() => fc.assert(property))
})

t.test('a command that the leader has not applied either leaves no voter behind', async t => {
  const node = { durableIndex: 9, appliedIndex: 8, progress: { idleMs: 20_000, earlierCommitIndex: 9 } }
  t.notOk(isStalled(node, node))
})
