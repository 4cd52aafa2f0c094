// Bugs in membership changes: quorums without overlap, concurrent changes, and changes that never end.
import { type Mutant, without } from './mutant.ts'

const severalVoters = { scenario: 'membership/membership-joint-consensus' }
const jointMajorities = { scenario: 'membership/membership-joint-needs-both-majorities' }
const removal = { scenario: 'membership/removed-leader-steps-down' }
const oneAtATime = { scenario: 'membership/membership-one-change-at-a-time' }
const membershipFaults = ['members', 'isolate-leader', 'partition', 'crash'] as const

/** The leader proposes a change before a majority of the new voters has answered. */
const answersAreIgnored = {
  file: 'lib/raft/membership-change.ts',
  find: 'change.proposed || !isAnswered(state, leaderState, change)) return null',
  replace: 'change.proposed) return null'
}

export const membership: readonly Mutant[] = [
  {
    name: 'changes-several-voters-without-joint-consensus',
    invariant: 'IC1',
    also: [],
    patches: [
      {
        file: 'lib/raft/membership-change.ts',
        find: 'if (same(now.voters, target.voters)) return target',
        replace: 'if (now.voters.length > 0) return target'
      }
    ],
    by: severalVoters
  },
  {
    name: 'leaves-a-joint-configuration-before-it-is-committed',
    invariant: 'IC1',
    also: [],
    patches: [
      {
        file: 'lib/raft/membership-change.ts',
        find: '  if (memberships.index > log.commit) return null\n  if (memberships.current.outgoing',
        replace: '  if (memberships.current.outgoing'
      }
    ],
    by: { faults: membershipFaults }
  },
  {
    name: 'commits-without-a-majority-of-outgoing-voters',
    invariant: 'IC1',
    also: ['IS4', 'IS5'],
    patches: [
      {
        file: 'lib/raft/membership.ts',
        find: 'return membership.outgoing === null ? value : Math.min(value, majorityValue(membership.outgoing, valueOf))',
        replace: 'return value'
      }
    ],
    by: jointMajorities
  },
  {
    name: 'elects-without-a-majority-of-outgoing-voters',
    invariant: 'IC1',
    also: ['IS1'],
    patches: [
      {
        file: 'lib/raft/membership.ts',
        find: ' && (membership.outgoing === null || hasMajority(membership.outgoing, has))',
        replace: ''
      }
    ],
    by: jointMajorities
  },
  {
    name: 'allows-concurrent-membership-changes',
    invariant: 'IC1',
    also: ['IL5'],
    patches: [
      {
        file: 'lib/raft/membership-change.ts',
        find: "return lead.change !== null || unfinished ? 'another change is in progress' : null",
        replace: "return unfinished && memberships.current === null ? 'another change is in progress' : null"
      }
    ],
    by: oneAtATime
  },
  {
    name: 'changes-membership-before-committing-in-its-term',
    invariant: 'IC1',
    also: [],
    patches: [
      without(
        'lib/raft/membership-change.ts',
        "if (log.trail.termAt(log.commit) !== state.term) return 'this leader has committed nothing in its term yet'"
      ),
      {
        file: 'lib/raft/membership-change.ts',
        find: 'if (leaderState === null || leaderState.transfer !== null || log.trail.termAt(log.commit) !== state.term) return null',
        replace: 'if (leaderState === null || leaderState.transfer !== null) return null'
      }
    ],
    by: { scenario: 'membership/membership-waits-for-noop-commit' }
  },
  {
    name: 'changes-members-without-an-answer-of-those-that-are-left',
    invariant: 'IL1',
    also: [],
    patches: [answersAreIgnored],
    by: { scenario: 'membership/membership-waits-for-remaining-voters' }
  },
  {
    name: 'keeps-using-a-truncated-configuration',
    invariant: 'IC2',
    also: [],
    patches: [
      without(
        'lib/raft/membership.ts',
        'while (this.#history.length > 1 && this.#history.at(-1)!.index > index) this.#history.pop()'
      ),
      without(
        'lib/raft/membership.ts',
        `assert(this.#history.length === 0 || this.index <= index, 'the configuration at the base is never truncated', {
      index,
      history: this.#history
    })`
      ),
      without(
        'lib/raft/invariants.ts',
        "assert(view.membershipIndex <= last.index, 'the configuration in force is in the log', view)"
      )
    ],
    by: jointMajorities
  },
  {
    name: 'never-finishes-joint-configurations-of-earlier-leaders',
    invariant: 'IL1',
    also: [],
    patches: [
      {
        file: 'lib/raft/membership-change.ts',
        find: 'return canGoOn(state, leaderState, target) ? target : null',
        replace: 'return leaderState.change === null ? null : target'
      }
    ],
    by: { scenario: 'membership/membership-new-leader-finishes-joint' }
  },
  {
    name: 'keeps-leadership-after-its-own-removal',
    invariant: 'IC2',
    also: [],
    patches: [
      without(
        'lib/raft/leader.ts',
        'if (memberships.index <= index && !isVoter(memberships.current, self)) stepDown(state, leaderState)'
      )
    ],
    by: removal
  },
  {
    name: 'never-informs-removed-members',
    invariant: 'IL3',
    also: [],
    patches: [
      {
        file: 'lib/raft/leader.ts',
        find: 'trackRemovedPeers(state, lead, peers)',
        replace: 'for (const key of lead.progress.keys()) if (!peers.includes(key)) lead.progress.delete(key)'
      }
    ],
    by: removal
  },
  {
    name: 'promotes-a-learner-that-lacks-the-log',
    invariant: 'IL1',
    also: [],
    patches: [
      {
        file: 'lib/raft/membership-change.ts',
        find: 'if (lacks > lacksMax) return',
        replace: 'if (lacks === Number.POSITIVE_INFINITY) return'
      }
    ],
    by: { scenario: 'membership/learner-promotion-requires-catch-up' }
  },
  {
    name: 'removes-a-member-that-the-quorum-needs',
    invariant: 'IL1',
    also: [],
    patches: [
      {
        file: 'lib/raft/membership-change.ts',
        find: 'if (hasQuorum(target, isHealthy)) return null',
        replace: 'if (target.voters.some(isHealthy)) return null'
      },
      answersAreIgnored
    ],
    by: { scenario: 'membership/membership-refuses-losing-quorum' }
  },
  {
    name: 'leaves-only-voters-that-have-lost-their-states',
    invariant: 'IL1',
    also: [],
    patches: [
      {
        file: 'lib/raft/membership-change.ts',
        find: 'return hasQuorum(target, hasLog) && !hasQuorum(target, lacksState)',
        replace: 'return hasQuorum(target, hasLog) && lacksState !== null'
      }
    ],
    by: { scenario: 'deploys/last-voter-has-a-state' }
  },
  {
    name: 'dials-only-member-addresses-from-the-log',
    invariant: 'IL1',
    also: [],
    patches: [
      {
        file: 'lib/node/run/member-addresses.ts',
        find: 'return allMoved ? [listed] : [address, listed]',
        replace: 'return allMoved ? [address] : [address]'
      }
    ],
    by: { scenario: 'elections/moved-cluster-elects-leader' }
  }
]
