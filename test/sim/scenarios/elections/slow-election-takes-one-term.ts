// Votes that take several election timeouts to write elect a leader in their own term.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { runElection } from '../../../helpers/raft/distant-election.ts'
import { quorumWriteMs } from '../../../helpers/raft/slow-election-plans.ts'

const survivors = [
  [2_000, 2_000],
  [4, 6_000],
  [3_000, 3_000, 3_000, 3_000],
  [4, 4, 6_000, 6_000]
]

export function scenario(): void {
  for (const writeMs of survivors) {
    for (let seed = 1; seed <= 4; seed++) {
      const plan = { count: writeMs.length + 1, writeMs, seed, oneWayMs: 1 }
      const { ms, terms } = runElection(plan)
      const isQuick = terms === 1 && ms <= 2.5 * quorumWriteMs(plan)
      check(isQuick, 'IL20', () => `${JSON.stringify(plan)}: ${ms} ms, ${terms} terms`)
    }
  }
}
