// A pre-candidate may yield to a node that cannot win. It then wins with its next campaign.
import { defaultConfig } from '../../../../lib/raft/config.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { type ElectionPlan, oneCampaignMs, runElection } from '../../../helpers/raft/distant-election.ts'

/** Of the four remaining voters, only one can win: member 4, or member 1 in the last case. */
const obstacles: Readonly<Record<string, Pick<ElectionPlan, 'reaches' | 'ahead'>>> = {
  'a star': { reaches: (from, to) => from === 4 || to === 4 },
  'a deaf lowest key': { ahead: [1, 4], reaches: (_, to) => to !== 1 },
  'a later log that reaches only one voter': { ahead: [3], reaches: (from, to) => from === 1 || to === 1 }
}

export function scenario(): void {
  for (const [name, obstacle] of Object.entries(obstacles)) {
    for (let seed = 1; seed <= 8; seed++) {
      const plan = { ...obstacle, count: 5, seed, oneWayMs: 75 }
      const { ms } = runElection(plan)
      const msMax = defaultConfig.electionTimeoutMsMax + oneCampaignMs(plan)
      check(ms <= msMax, 'IL15', () => `seed ${seed}: with ${name}, there was no leader for ${ms} ms`)
    }
  }
}
