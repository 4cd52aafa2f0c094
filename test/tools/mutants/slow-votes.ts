// Bugs of the rules by which an election waits for slow disks.
import { type Mutant, type Patch, without } from './mutant.ts'

const election = 'lib/raft/election.ts'
const state = 'lib/raft/state.ts'

function foundBy(scenario: string, patches: Readonly<Record<string, Patch>>): Mutant[] {
  const by = { scenario: `elections/${scenario}` }
  return Object.entries(patches).map(([name, patch]) => ({
    name,
    invariant: 'IL20',
    also: ['IL1'],
    patches: [patch],
    by
  }))
}

export const slowVotes: readonly Mutant[] = [
  ...foundBy('slow-election-takes-one-term', {
    'answers-pre-votes-while-it-awaits-votes': without(election, 'if (request.pre && state.awaitsVotes) return'),
    'awaits-only-its-own-vote': without(state, ' || this.now < this.#awaitsVotesUntil'),
    'drops-votes-during-a-pre-vote': {
      file: election,
      find: 'reply.pre ? state.candidateState : openElection(state)',
      replace: 'state.candidateState'
    }
  }),
  ...foundBy('voter-awaits-slow-votes', {
    'campaigns-while-it-awaits-votes': without(election, ' && !state.awaitsVotes'),
    'does-not-await-its-own-vote': without(state, 'this.#votedAt !== null || '),
    'awaits-votes-after-a-quick-write': without(state, 'if (writeMs > heartbeatMs)'),
    'awaits-votes-without-a-limit': without(state, ', voteWaitTimeouts * electionTimeoutMsMax'),
    'awaits-votes-after-the-election': without(state, 'this.term > this.lastLedTerm && '),
    'ignores-real-votes-while-it-awaits-votes': {
      file: election,
      find: 'request.pre && state.awaitsVotes',
      replace: 'state.awaitsVotes'
    }
  }),
  ...foundBy('candidate-counts-late-votes', {
    'counts-votes-as-a-pre-candidate': without(election, ' && election === null'),
    'counts-votes-as-a-follower': without(election, 'if (state.candidateState === null) '),
    'ends-its-election-with-its-pre-vote': { file: election, find: 'state.candidateState!.election', replace: 'null' },
    'ends-its-pre-vote-with-its-election': without(
      election,
      " || (result === 'lost' && campaign !== state.candidateState)"
    )
  })
]
