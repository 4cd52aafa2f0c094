// Bugs of the rule by which a pre-candidate yields to another one.
import { type Mutant, without } from './mutant.ts'

const together = { scenario: 'elections/distant-election-takes-one-term' }
const oneNode = { scenario: 'elections/pre-candidate-yields-once-for-each-leader' }

export const yielding: readonly Mutant[] = [
  {
    name: 'never-yields-to-a-lower-key',
    invariant: 'IL15',
    also: [],
    patches: [without('lib/raft/election.ts', ' || from < state.self')],
    by: together
  },
  {
    name: 'never-yields-to-a-later-log',
    invariant: 'IL15',
    also: [],
    patches: [without('lib/raft/election.ts', 'compareLogIds(last, state.log.last) > 0 || ')],
    by: oneNode
  },
  {
    name: 'yields-to-a-higher-key-too',
    invariant: 'IL15',
    also: [],
    patches: [{ file: 'lib/raft/election.ts', find: 'state.log.last) > 0 ||', replace: 'state.log.last) >= 0 ||' }],
    by: together
  },
  {
    name: 'yields-to-a-refused-pre-vote',
    invariant: 'IL15',
    also: [],
    patches: [{ file: 'lib/raft/election.ts', find: 'reason === null && yieldsTo', replace: 'yieldsTo' }],
    by: together
  },
  {
    name: 'campaigns-again-right-after-yielding',
    invariant: 'IL15',
    also: [],
    patches: [without('lib/raft/election.ts', '!hasYielded && ')],
    by: oneNode
  },
  {
    name: 'yields-without-a-limit',
    invariant: 'IL15',
    also: [],
    patches: [without('lib/raft/election.ts', ' || state.yields >= state.config.yieldsMax')],
    by: { scenario: 'elections/yielding-in-vain-costs-one-timeout' }
  },
  {
    name: 'yields-as-a-candidate',
    invariant: 'IL15',
    also: [],
    patches: [
      {
        file: 'lib/raft/election.ts',
        find: 'state.candidateState?.pre !== true',
        replace: 'state.candidateState === null'
      }
    ],
    by: oneNode
  },
  {
    name: 'repeats-no-pre-vote-after-yielding',
    invariant: 'IL15',
    also: [],
    patches: [
      { file: 'lib/raft/election.ts', find: 'state.candidateState === null && state.yields', replace: 'state.yields' }
    ],
    by: oneNode
  },
  {
    name: 'never-yields-again-after-following',
    invariant: 'IL15',
    also: [],
    patches: [without('lib/raft/follower.ts', 'state.yields = 0')],
    by: oneNode
  },
  {
    name: 'never-yields-again-after-leading',
    invariant: 'IL15',
    also: [],
    patches: [without('lib/raft/leader.ts', 'state.yields = 0')],
    by: oneNode
  }
]
