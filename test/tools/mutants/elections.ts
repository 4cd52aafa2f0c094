// Bugs in elections and terms: votes, campaigns, and data that must be durable before a message.
import { type Mutant, without } from './mutant.ts'

const commonFaults = ['partition', 'isolate-leader', 'crash', 'delay', 'drop'] as const

export const elections: readonly Mutant[] = [
  {
    name: 'wins-an-election-one-vote-short',
    invariant: 'IS1',
    also: ['IS5'],
    patches: [
      {
        file: 'lib/raft/membership.ts',
        find: "if (hasQuorum(membership, key => granted.has(key))) return 'won'",
        replace: "if (2 * granted.size >= membership.voters.length - 1) return 'won'"
      }
    ],
    by: { faults: commonFaults }
  },
  {
    name: 'counts-pre-votes-as-votes',
    invariant: 'IS1',
    also: [],
    patches: [
      {
        file: 'lib/raft/election.ts',
        find: 'const asked = reply.pre ? state.term + 1 : state.term',
        replace: 'const asked = reply.pre && state.candidateState?.pre !== false ? state.term + 1 : state.term'
      },
      {
        file: 'lib/raft/election.ts',
        find: `campaign.pre !== reply.pre ||
    campaign.campaignNumber !== reply.campaignNumber ||`,
        replace: ''
      }
    ],
    by: { faults: commonFaults, nodes: 5 }
  },
  {
    name: 'elects-with-half-of-the-voters',
    invariant: 'IS1',
    also: ['IS5', 'IK1'],
    patches: [
      {
        file: 'lib/raft/membership.ts',
        find: 'return 2 * count > voters.length',
        replace: 'return 2 * count >= voters.length'
      }
    ],
    by: { faults: commonFaults, nodes: 4 }
  },
  {
    name: 'votes-twice-in-a-term',
    invariant: 'IP2',
    also: ['IS1', 'IP1'],
    patches: [
      {
        file: 'lib/raft/election.ts',
        find: 'if (term === state.term && state.vote !== null && state.vote !== from) {',
        replace: 'if (request.pre && term === state.term && state.vote !== null && state.vote !== from) {'
      },
      without(
        'lib/raft/invariants.ts',
        "assert(before.vote === null || after.vote === before.vote, 'a vote is given once in a term', both)"
      )
    ],
    by: { faults: commonFaults, nodes: 5 }
  },
  {
    name: 'forgets-its-vote-at-a-restart',
    invariant: 'IP2',
    also: ['IP3', 'IS1'],
    patches: [{ file: 'lib/raft/state.ts', find: 'this.vote = restored.hardState.vote', replace: 'this.vote = null' }],
    by: { scenario: 'elections/vote-survives-log-loss' }
  },
  {
    name: 'forgets-its-term-at-a-restart',
    invariant: 'IS6',
    also: ['IP3'],
    patches: [
      {
        file: 'lib/raft/state.ts',
        find: 'this.term = restored.hardState.term',
        replace: 'this.term = restored.last.term'
      }
    ],
    by: { faults: ['crash', 'crash-all', 'partition', 'isolate-leader'] }
  },
  {
    name: 'goes-back-to-an-earlier-term',
    invariant: 'IS6',
    also: [],
    patches: [
      {
        file: 'lib/raft/core.ts',
        find: 'if (term < state.term) {',
        replace: "if (term < state.term && message.kind !== 'append') {"
      },
      { file: 'lib/raft/core.ts', find: 'if (term > state.term) {', replace: 'if (term !== state.term) {' },
      { file: 'lib/raft/state.ts', find: 'if (term > this.term) {', replace: 'if (term !== this.term) {' },
      without('lib/raft/invariants.ts', "assert(after.term >= before.term, 'the term never falls', both)"),
      without(
        'lib/raft/invariants.ts',
        "assert(last.term <= term, 'no record is of a later term than the node', view)"
      ),
      {
        file: 'lib/raft/invariants.ts',
        find: 'if (after.term > before.term) return',
        replace: 'if (after.term !== before.term) return'
      }
    ],
    by: { scenario: 'replication/append-from-stale-leader' }
  },
  {
    name: 'votes-for-a-shorter-log',
    invariant: 'IS5',
    also: [],
    patches: [
      {
        file: 'lib/raft/election.ts',
        find: "if (compareLogIds(request.last, state.log.last) < 0) return 'log'",
        replace: "if (request.last.term < state.log.last.term) return 'log'"
      }
    ],
    by: { scenario: 'elections/vote-needs-every-acknowledged-entry' }
  },
  {
    name: 'compares-logs-by-index-only',
    invariant: 'IS5',
    also: [],
    patches: [
      {
        file: 'lib/raft/election.ts',
        find: "if (compareLogIds(request.last, state.log.last) < 0) return 'log'",
        replace: "if (request.last.index < state.log.last.index) return 'log'"
      }
    ],
    by: { scenario: 'elections/vote-compares-term-before-length' }
  },
  {
    name: 'campaigns-twice-in-the-same-term',
    invariant: 'IS10',
    also: [],
    patches: [
      {
        file: 'lib/raft/election.ts',
        find: '  state.term++',
        replace: '  if (state.vote !== state.self) state.term++'
      },
      without(
        'lib/raft/election.ts',
        `assert(
      compareLogIds(state.log.last, { term: state.term, index: 0 }) < 0,
      'no log holds a term before its election',
      { last: state.log.last, term: state.term }
    )`
      ),
      without(
        'lib/raft/invariants.ts',
        "assert(role !== 'candidate' || last.term < term, 'no log holds a record of a term before its leader is elected', view)"
      ),
      without(
        'lib/raft/invariants.ts',
        "assert(after.role !== 'candidate', 'a former leader does not campaign again in its term', both)"
      ),
      without(
        'lib/raft/invariants.ts',
        "assert(after.verified >= before.verified, 'what was verified in a term stays so', both)"
      )
    ],
    by: { faults: commonFaults }
  },
  {
    name: 'sends-messages-before-its-term-is-durable',
    invariant: 'IP1',
    also: [],
    patches: [
      {
        file: 'lib/raft/state.ts',
        find: 'return !this.hardStateChanged && this.#persistedWriteId >= this.#hardStateWriteId',
        replace: 'return true'
      }
    ],
    by: { faults: commonFaults }
  },
  {
    name: 'never-persists-its-vote',
    invariant: 'IP1',
    also: ['IP2', 'IP3'],
    patches: [
      {
        file: 'lib/raft/election.ts',
        find: 'state.voteFor(to)',
        replace: 'state.vote = to'
      }
    ],
    by: { faults: commonFaults, nodes: 5 }
  },
  {
    name: 'sends-held-messages-after-any-disk-write',
    invariant: 'IP1',
    also: [],
    patches: [
      {
        file: 'lib/raft/state.ts',
        find: 'if (!this.hardStateDurable) return',
        replace: ''
      }
    ],
    by: { faults: [...commonFaults, 'slow-disk'] }
  },
  {
    name: 'omits-term-and-vote-from-disk-writes',
    invariant: 'IP1',
    also: [],
    patches: [
      {
        file: 'lib/raft/log-state.ts',
        find: `{
      writeId: ++this.#lastWriteId,
      hardState,
      truncateAfter: this.#truncateAfter,
      blocks: this.#blocks,
      markIntact
    }`,
        replace: `{
      writeId: ++this.#lastWriteId,
      hardState: null,
      truncateAfter: this.#truncateAfter,
      blocks: this.#blocks,
      markIntact
    }`
      }
    ],
    by: { faults: commonFaults }
  },
  {
    name: 'campaigns-as-leader',
    invariant: 'IX1',
    also: ['IX1: a leader does not campaign'],
    patches: [
      {
        file: 'lib/raft/core.ts',
        find: `if (state.leaderState === null) tickFollower(state)
        else tickLeader(state)`,
        replace: `tickFollower(state)
        if (state.leaderState !== null) tickLeader(state)`
      }
    ],
    by: { faults: [] }
  }
]
