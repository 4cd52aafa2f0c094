// Bugs in leadership with full disks and priorities.
import type { Mutant } from './mutant.ts'

const fullDisk = { scenario: 'storage/leader-full-disk' }
const priorities = { scenario: 'elections/leader-priority' }

export const diskSpace: readonly Mutant[] = [
  {
    name: 'accepts-writes-with-a-nearly-full-disk',
    invariant: 'IL7',
    also: [],
    patches: [
      {
        file: 'lib/node/requests/proposer.ts',
        find: 'const hasSpace = !hasRequests || !isNearlyFull(this.#parts.diskSpace.admissionLevel)',
        replace: 'const hasSpace = true'
      }
    ],
    by: fullDisk
  },
  {
    name: 'ignores-the-disk-space-of-peers',
    invariant: 'IL7',
    also: [],
    patches: [
      {
        file: 'lib/node/health/disk-space.ts',
        find: 'if (isNearlyFull(level) || this.#peerLevels.size === 0) return level',
        replace: 'if (this.#peerLevels.size >= 0) return level'
      }
    ],
    by: fullDisk
  },
  {
    name: 'keeps-leadership-with-a-full-disk',
    invariant: 'IL7',
    also: [],
    patches: [
      {
        file: 'lib/node/health/leadership-transfer.ts',
        find: "this.#seekRelief(now, 'the disk is nearly full', isFree)",
        replace: 'this.#preferred = null'
      }
    ],
    by: fullDisk
  },
  {
    name: 'transfers-leadership-to-a-node-with-a-full-disk',
    invariant: 'IL7',
    also: [],
    patches: [
      {
        file: 'lib/node/health/leadership-transfer.ts',
        find: 'diskSpace.hasReportedAmpleSpace(key) &&',
        replace: ''
      }
    ],
    by: fullDisk
  },
  {
    name: 'ignores-leader-priorities',
    invariant: 'IL8',
    also: [],
    patches: [
      {
        file: 'lib/node/health/leadership-transfer.ts',
        find: 'this.#priorityOf(candidate) > priority',
        replace: 'this.#priorityOf(candidate) > priority + 1_000'
      }
    ],
    by: priorities
  },
  {
    name: 'transfers-leadership-at-equal-priority',
    invariant: 'IL8',
    also: [],
    patches: [
      {
        file: 'lib/node/health/leadership-transfer.ts',
        find: 'this.#priorityOf(candidate) > priority',
        replace: 'this.#priorityOf(candidate) >= priority'
      }
    ],
    by: priorities
  }
]
