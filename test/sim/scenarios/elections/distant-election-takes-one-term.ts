// Distant followers that campaign together do not split their votes, whichever of them have the last entry.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { oneCampaignMs, runElection } from '../../../helpers/raft/distant-election.ts'

export function scenario(): void {
  for (const count of [3, 5, 7]) {
    for (const ahead of [[], [2], [count - 1], [2, 3, 4]]) {
      for (let seed = 1; seed <= 4; seed++) {
        const plan = { count, ahead, seed, oneWayMs: 75 }
        const { ms, terms } = runElection(plan)
        check(
          terms === 1 && ms <= oneCampaignMs(plan),
          'IL15',
          () => `${JSON.stringify(plan)}: ${ms} ms, ${terms} terms`
        )
      }
    }
  }
}
