// Bugs of read rounds that overlap because the voters are far away.
import { type Mutant, without } from './mutant.ts'

const steadyReads = { scenario: 'reads/distant-read-takes-one-round-trip' }
const unansweredRounds = { scenario: 'reads/unanswered-rounds-are-bounded' }
const model = { scenario: 'reads/overlapping-rounds-follow-the-model' }

export const readRounds: readonly Mutant[] = [
  {
    name: 'runs-one-read-round-at-a-time',
    invariant: 'IL14',
    also: [],
    patches: [without('lib/raft/read-index.ts', ' || (now >= this.spreadAt && this.#rounds.length < readRoundsMax)')],
    by: steadyReads
  },
  {
    name: 'begins-a-round-for-each-read',
    invariant: 'IL14',
    also: [],
    patches: [without('lib/raft/read-index.ts', 'now >= this.spreadAt && ')],
    by: steadyReads
  },
  {
    name: 'stops-overlapping-when-a-round-finishes',
    invariant: 'IL14',
    also: [],
    patches: [without('lib/raft/read-index.ts', 'if (this.#rounds.length === 0) ')],
    by: steadyReads
  },
  {
    name: 'sends-overlapping-rounds-only-to-the-fastest-quorum',
    invariant: 'IL14',
    also: [],
    patches: [without('lib/raft/read-index.ts', 'this.#rounds.length > 1 ? new Set(votersOf(membership)) : ')],
    by: steadyReads
  },
  {
    name: 'sends-read-rounds-to-learners',
    invariant: 'IL14',
    also: [],
    patches: [
      { file: 'lib/raft/leader.ts', find: '(lead.change?.round ?? roundSent)', replace: 'lead.readRounds.number' }
    ],
    by: steadyReads
  },
  {
    name: 'sends-no-read-rounds-to-outgoing-voters',
    invariant: 'IL14',
    also: [],
    patches: [
      {
        file: 'lib/raft/leader.ts',
        find: 'return isVoter(memberships.current, peer) ?',
        replace: 'return memberships.current.voters.includes(peer) ?'
      }
    ],
    by: steadyReads
  },
  {
    name: 'sends-no-round-to-future-voters',
    invariant: 'IL1',
    also: [],
    patches: [without('lib/raft/leader.ts', 'lead.change?.round ?? ')],
    by: steadyReads
  },
  {
    name: 'overlaps-read-rounds-without-a-limit',
    invariant: 'IL14',
    also: [],
    patches: [without('lib/raft/read-index.ts', ' && this.#rounds.length < readRoundsMax')],
    by: unansweredRounds
  },
  {
    name: 'counts-only-the-reads-of-the-latest-round',
    invariant: 'IL14',
    also: [],
    patches: [
      { file: 'lib/raft/read-index.ts', find: 'this.#rounds.reduce(', replace: 'this.#rounds.slice(-1).reduce(' }
    ],
    by: unansweredRounds
  },
  {
    name: 'confirms-no-earlier-round-with-a-reply',
    invariant: 'IL14',
    also: [],
    patches: [
      {
        file: 'lib/raft/read-index.ts',
        find: 'if (round.answered.has(peer)) continue',
        replace: 'if (round.number < number || round.answered.has(peer)) continue'
      }
    ],
    by: unansweredRounds
  },
  {
    name: 'counts-replies-to-rounds-that-have-not-begun',
    invariant: 'IK1',
    also: [],
    patches: [without('lib/raft/read-index.ts', 'if (number > this.number) return')],
    by: unansweredRounds
  },
  {
    name: 'confirms-the-next-round-with-a-reply',
    invariant: 'IK1',
    also: [],
    patches: [
      {
        file: 'lib/raft/read-index.ts',
        find: 'if (round.number > number) return',
        replace: 'if (round.number > number + 1) return'
      }
    ],
    by: model
  },
  {
    name: 'counts-a-lease-from-the-latest-round',
    invariant: 'IK1',
    also: [],
    patches: [
      {
        file: 'lib/raft/read-index.ts',
        find: 'round.begunAt + promisedMs',
        replace: 'this.#begunAt + promisedMs'
      }
    ],
    by: { scenario: 'reads/lease-counts-from-its-own-round' }
  },
  {
    name: 'renews-an-ended-lease-with-an-earlier-round',
    invariant: 'IK1',
    also: [],
    patches: [
      {
        file: 'lib/raft/read-index.ts',
        find: 'of this.#rounds) round.begunAt',
        replace: 'of this.#rounds.slice(-1)) round.begunAt'
      }
    ],
    by: model
  },
  {
    name: 'loses-the-reads-of-earlier-rounds-when-deposed',
    invariant: 'IL5',
    also: [],
    patches: [
      { file: 'lib/raft/read-index.ts', find: 'this.#rounds.flatMap(', replace: 'this.#rounds.slice(-1).flatMap(' }
    ],
    by: model
  }
]
