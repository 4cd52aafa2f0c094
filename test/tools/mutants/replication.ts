// Bugs in replication and commits: comparison, truncation, acknowledgement and counting of entries.
import { type Mutant, without } from './mutant.ts'

const commonFaults = ['partition', 'isolate-leader', 'crash', 'delay', 'drop'] as const
const unorderedDelivery = ['reorder', 'delay', 'duplicate', 'drop', 'partition', 'crash'] as const

const nextWithinLog = "assert(match < next && next <= view.last.index + 1, 'match < next <= last + 1', view)"
const blockFollowsTail =
  'block.first !== tail.index + 1 || block.previousChain !== tail.chain || block.term < tail.term'

export const replication: readonly Mutant[] = [
  {
    name: 'accepts-appends-of-deposed-leaders-while-leading',
    invariant: 'IS2',
    also: [],
    patches: [
      {
        file: 'lib/raft/core.ts',
        find: 'if (term < state.term) {',
        replace: "if (term < state.term && (message.kind !== 'append' || state.leaderState === null)) {"
      },
      {
        file: 'lib/raft/follower.ts',
        find: `  onLeaderContact(state, from)
  if (append`,
        replace: `  if (state.leaderState === null) onLeaderContact(state, from)
  if (append`
      },
      {
        file: 'lib/raft/follower.ts',
        find: 'if (isNews) log.commitTo(commit)',
        replace: 'if (isNews && state.leaderState === null) log.commitTo(commit)'
      },
      without('lib/raft/invariants.ts', "assert(after.last.index >= before.last.index, 'a leader only appends', both)"),
      without(
        'lib/raft/invariants.ts',
        "assert(after.durable >= before.durable, 'a leader never truncates its log', both)"
      ),
      without('lib/raft/invariants.ts', nextWithinLog)
    ],
    by: { scenario: 'replication/append-from-stale-leader' }
  },
  {
    name: 'appends-without-comparing-the-previous-term',
    invariant: 'IS3',
    also: ['IS8', 'IS9', 'IX1: a log is cut between two blocks'],
    patches: [
      { file: 'lib/raft/follower.ts', find: '!log.trail.holds(prev)', replace: 'prev.index > log.last.index' },
      { file: 'lib/storage/log/level-log.ts', find: blockFollowsTail, replace: 'block.first !== tail.index + 1' }
    ],
    by: { faults: commonFaults }
  },
  {
    name: 'commits-earlier-terms-by-counting-replicas',
    invariant: 'IS4',
    also: ['IS5'],
    patches: [
      {
        file: 'lib/raft/leader.ts',
        find: 'if (index <= log.commit || log.trail.termAt(index) !== state.term) return',
        replace: 'if (index <= log.commit) return'
      }
    ],
    by: { faults: commonFaults }
  },
  {
    name: 'counts-its-own-log-before-it-is-durable',
    invariant: 'IS4',
    also: ['ID1'],
    patches: [
      {
        file: 'lib/raft/leader.ts',
        find: 'key === state.self ? log.durable : ',
        replace: 'key === state.self ? log.last.index : '
      }
    ],
    by: { faults: ['slow-disk', 'crash'] }
  },
  {
    name: 'commits-with-half-of-the-voters',
    invariant: 'IS4',
    also: ['ID1'],
    patches: [
      {
        file: 'lib/raft/membership.ts',
        find: 'left = voters.length >> 1',
        replace: 'left = (voters.length - 1) >> 1'
      }
    ],
    by: { faults: commonFaults, nodes: 4 }
  },
  {
    name: 'keeps-match-when-a-peer-restarts',
    invariant: 'IS7',
    also: ['IS4', 'IS5', 'ID1', 'IL3'],
    patches: [without('lib/raft/progress.ts', 'this.match = 0')],
    by: { scenario: 'replication/match-index-resets-on-restart' }
  },
  {
    name: 'lowers-match-on-a-late-reply',
    invariant: 'IS7',
    also: [],
    patches: [
      { file: 'lib/raft/progress.ts', find: 'if (advanced) this.match = match', replace: 'this.match = match' },
      without(
        'lib/raft/invariants.ts',
        "assert(peer.match >= earlier.match, 'match falls only when the peer has restarted', both)"
      )
    ],
    by: { faults: unorderedDelivery }
  },
  {
    name: 'lowers-next-below-match-on-a-late-rejection',
    invariant: 'IS7',
    also: [],
    patches: [
      without('lib/raft/progress.ts', 'if (reject.index <= this.match) return'),
      {
        file: 'lib/raft/progress.ts',
        find: 'this.next = Math.max(this.match, shared?.index ?? 0) + 1',
        replace: 'this.next = (shared?.index ?? 0) + 1'
      },
      without('lib/raft/invariants.ts', nextWithinLog)
    ],
    by: { scenario: 'replication/append-stale-rejection' }
  },
  {
    name: 'counts-a-rejection-as-an-acknowledgement',
    invariant: 'IS7',
    also: ['IS4'],
    patches: [
      {
        file: 'lib/raft/leader.ts',
        find: 'progress.acknowledged(reply.match)',
        replace: 'progress.acknowledged(reply.reject?.index ?? reply.match)'
      }
    ],
    by: { faults: commonFaults }
  },
  {
    name: 'acknowledges-entries-before-they-are-durable',
    invariant: 'IS8',
    also: ['IS7', 'IS4'],
    patches: [
      {
        file: 'lib/raft/follower.ts',
        find: 'return Math.min(state.verified, state.log.durable)',
        replace: 'return state.verified'
      }
    ],
    by: { faults: ['slow-disk', 'crash'] }
  },
  {
    name: 'acknowledges-entries-without-comparing-them',
    invariant: 'IS8',
    also: ['IS7', 'IS4'],
    patches: [
      {
        file: 'lib/raft/follower.ts',
        find: 'return Math.min(state.verified, state.log.durable)',
        replace: 'return state.log.durable'
      }
    ],
    by: { faults: commonFaults }
  },
  {
    name: 'keeps-conflicting-entries',
    invariant: 'IS8',
    also: ['IS7', 'IS4', 'IS3'],
    patches: [
      {
        file: 'lib/raft/follower.ts',
        find: 'if (log.trail.termAt(block.first) === block.term) {',
        replace: 'if (log.trail.termAt(block.first) === block.term || lastIndexOf(block) <= log.last.index) {'
      },
      { file: 'lib/storage/log/level-log.ts', find: blockFollowsTail, replace: 'block.first !== tail.index + 1' }
    ],
    by: { scenario: 'storage/log-truncation-keeps-log-intact' }
  },
  {
    name: 'counts-truncated-entries-as-durable',
    invariant: 'IS8',
    also: ['IS7', 'IS4'],
    patches: [
      without('lib/raft/log-state.ts', 'this.durable = Math.min(this.durable, index)'),
      {
        file: 'lib/raft/invariants.ts',
        find: 'durable: log.durable,',
        replace: 'durable: Math.min(log.durable, last.index),'
      }
    ],
    by: { faults: [...commonFaults, 'slow-disk'] }
  },
  {
    name: 'commits-entries-without-comparing-them',
    invariant: 'IS9',
    also: ['IS6', 'IA1'],
    patches: [
      {
        file: 'lib/raft/follower.ts',
        find: 'const commit = Math.min(index, state.verified)',
        replace: 'const commit = Math.min(index, log.last.index)'
      }
    ],
    by: { faults: commonFaults }
  },
  {
    name: 'lowers-its-commit-index-on-a-late-append',
    invariant: 'IS6',
    also: [],
    patches: [
      {
        file: 'lib/raft/follower.ts',
        find: 'if (isNews) log.commitTo(commit)',
        replace: 'log.commitTo(commit)'
      },
      {
        file: 'lib/raft/log-state.ts',
        find: 'assert(index >= this.commit && index <= this.trail.last.index,',
        replace: 'assert(index <= this.trail.last.index,'
      },
      without('lib/raft/invariants.ts', "assert(after.commit >= before.commit, 'the commit index never falls', both)")
    ],
    by: { faults: unorderedDelivery }
  },
  {
    name: 'truncates-acknowledged-entries-on-a-late-append',
    invariant: 'ID1',
    also: ['IP3', 'IS8', 'IS7', 'IS4', 'IS5', 'IL3', 'IL1'],
    patches: [
      {
        file: 'lib/raft/follower.ts',
        find: "assert(lastIndexOf(block) <= log.last.index, 'a block is held whole or not at all', { block, last: log.last })",
        replace: `log.truncate(Math.max(lastIndexOf(block), log.commit))
      state.verified = Math.min(state.verified, log.last.index)`
      },
      without(
        'lib/raft/invariants.ts',
        "assert(after.verified >= before.verified, 'what was verified in a term stays so', both)"
      )
    ],
    by: { faults: unorderedDelivery }
  },
  {
    name: 'reports-writes-as-durable-when-they-begin',
    invariant: 'ID1',
    also: ['IP1', 'IS8', 'IS4'],
    patches: [
      {
        file: 'lib/node/apply/log-writer.ts',
        find: `      this.#parts.persisted(persist.writeId)
    })`,
        replace: `    })
    this.#parts.persisted(persist.writeId)`
      }
    ],
    by: { faults: ['slow-disk', 'crash'] }
  },
  {
    name: 'continues-after-a-disk-error',
    invariant: 'ID1',
    also: ['IP1', 'IS8', 'IS4', 'IX2', 'IX1: a block follows the end of the log'],
    patches: [
      {
        file: 'lib/node/apply/log-writer.ts',
        find: 'if (error !== null) return this.#parts.failed(error)',
        replace: 'if (error === undefined) return this.#parts.failed(error)'
      },
      // The log reports the failure as well.
      without('lib/node/wiring.ts', 'log.onFailure(failed)')
    ],
    by: { faults: ['io-error', 'full-disk'] }
  },
  {
    name: 'accepts-messages-of-an-earlier-boot',
    invariant: 'IP4',
    also: [],
    patches: [
      {
        file: 'lib/network/peer-transport.ts',
        find: 'return [...this.#links].filter(link => link.peer === hello.from && runOf(link.hello) !== runOf(hello))',
        replace: 'return []'
      }
    ],
    by: { scenario: 'replication/message-of-earlier-boot-dropped' }
  }
]
