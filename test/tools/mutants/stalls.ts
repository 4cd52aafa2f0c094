// Bugs in the reaction to stalls: a leader with a hung disk that stays, or that steps down for no reason.
import type { Mutant } from './mutant.ts'

const hungDisk = { scenario: 'storage/leader-hung-disk' }

export const stalls: readonly Mutant[] = [
  {
    name: 'keeps-leadership-with-a-hung-disk',
    invariant: 'IL6',
    also: [],
    patches: [
      { file: 'lib/node/health/leadership-transfer.ts', find: '} else this.#giveUpLeadership(now)', replace: '}' }
    ],
    by: hungDisk
  },
  {
    name: 'transfers-leadership-to-another-hung-disk',
    invariant: 'IL6',
    also: [],
    patches: [
      {
        file: 'lib/node/health/leadership-transfer.ts',
        find: '(!hangs || status.match(key) > status.durable)',
        replace: '(!hangs || status.match(key) <= status.durable)'
      }
    ],
    by: hungDisk
  },
  {
    name: 'transfers-leadership-although-all-disks-are-slow',
    invariant: 'IL6',
    also: [],
    patches: [{ file: 'lib/node/health/stall-detector.ts', find: 'if (!isShared)', replace: 'if (true)' }],
    by: hungDisk
  },
  {
    name: 'keeps-its-watches-with-a-hung-disk',
    invariant: 'IW6',
    also: [],
    patches: [{ file: 'lib/server/clients/leader-contact-poll.ts', find: ' || this.#isLeftBehind(node)', replace: '' }],
    by: {
      faults: ['hung-disk'],
      clients: 1,
      durationMs: 8_000,
      schedule: [{ at: 1_000, kind: 'hung-disk', node: 'leader', ms: 6_000, amount: 0 }]
    }
  },
  {
    name: 'steps-down-without-a-better-successor',
    invariant: 'IL6',
    also: [],
    patches: [
      {
        file: 'lib/raft/leader.ts',
        find: 'if (!hasQuorum(state.memberships.current, isAhead)) return',
        replace: 'isAhead(state.self)'
      }
    ],
    by: hungDisk
  },
  {
    name: 'campaigns-without-delay-on-a-hung-disk',
    invariant: 'IL6',
    also: [],
    patches: [
      { file: 'lib/raft/state.ts', find: 'if (this.healthy) return false', replace: 'if (this.term >= 0) return false' }
    ],
    by: hungDisk
  },
  {
    name: 'never-campaigns-while-unhealthy',
    invariant: 'IL6',
    also: ['IL1'],
    patches: [
      {
        file: 'lib/raft/state.ts',
        find: 'Math.max(this.lastLeaderContactAt, this.unhealthySince)',
        replace: 'Number.POSITIVE_INFINITY'
      }
    ],
    by: hungDisk
  }
]
