// When a machine in memory counts as behind its log. `test/sim/long-replays.test.ts` shows what a cluster does then.
import { t } from 'tap'
import { ApplyLag } from '../../lib/node/health/apply-lag.ts'

type Parts = ConstructorParameters<typeof ApplyLag>[0]

/** A follower of term 2 that has applied record 5. */
const replaying = { role: 'follower', commit: 9, appliedTerm: 1, stateAgeMs: 2_001 }

function lagOf(changes: Partial<typeof replaying>): ApplyLag {
  const { role, commit, appliedTerm, stateAgeMs } = { ...replaying, ...changes }
  return new ApplyLag({
    raft: { status: { role, term: 2, commit } },
    machine: { applied: { term: appliedTerm, index: 5 } },
    leaderContact: { stateAgeMs }
  } as unknown as Parts)
}

t.test('a node is behind while it lacks an old record, and far behind after one second of that', async t => {
  for (const [text, changes, isBehind] of [
    ['a follower replays', {}, true],
    ['a follower lags within the term', { appliedTerm: 2 }, true],
    ['a leader replays', { role: 'leader' }, true],
    ['a leader executes its own commands', { role: 'leader', appliedTerm: 2 }, false],
    ['the missing records are recent', { stateAgeMs: 2_000 }, false],
    ['the node knows of no missing record', { commit: 5 }, false]
  ] as const) {
    const lag = lagOf(changes)
    const seen = [0, 999, 1_000].flatMap(now => (lag.review(now), [lag.isBehind, lag.isFarBehind]))
    t.strictSame(seen, [isBehind, false, isBehind, false, isBehind, isBehind], text)
  }
})
