// After a split vote both candidates soon try again, at different times.
import { defaultConfig } from '../../../../lib/raft/config.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { runElection } from '../../../helpers/raft/distant-election.ts'

/** Long enough that both followers often campaign before they receive the request of the other. */
const oneWayMs = 4

/** The follower with the higher key does not yield, like one of release 0.9.0 or one that has yielded before. */
export function scenario(): void {
  let splits = 0
  for (let seed = 80; seed < 100; seed++) {
    const { ms, terms } = runElection({ seed, count: 3, oneWayMs, limited: [2] })
    splits += terms > 1 ? 1 : 0
    check(ms < defaultConfig.electionTimeoutMsMin, 'IL1', () => `seed ${seed}: no leader for ${ms} ms after a crash`)
  }
  check(splits > 4, 'IX1', () => `votes were split only ${splits} times`)
}
