// Bugs in the handling of cloned data directories.
import { type Mutant, without } from './mutant.ts'

export const clonedDirectories: readonly Mutant[] = [
  {
    name: 'accepts-an-outdated-data-directory',
    invariant: 'ID5',
    also: ['IX1: no committed record is truncated'],
    patches: [
      {
        file: 'lib/network/peer-transport.ts',
        find: 'return this.#starts.continues(hello) ? null : this.#starts.refusalOf(hello)',
        replace: 'return null'
      }
    ],
    by: { scenario: 'membership/cloned-directory-returns-outdated' }
  },
  {
    name: 'forgets-the-starts-of-its-peers-when-it-restarts',
    invariant: 'ID5',
    also: ['IX1: no committed record is truncated'],
    patches: [without('lib/network/peer-starts.ts', 'this.#options.peerStarted?.(start)')],
    by: { scenario: 'membership/cloned-directory-returns-outdated' }
  },
  {
    name: 'replaces-a-running-member-by-its-clone',
    invariant: 'ID5',
    also: ['IX2'],
    patches: [
      without('lib/network/peer-link.ts', 'if (this.#claimant === claimant && !this.#ended) this.#hasAnswered = true')
    ],
    by: { scenario: 'membership/clone-of-a-running-member-refused' }
  },
  {
    name: 'leads-in-a-clone-of-the-only-voter',
    invariant: 'ID5',
    also: [],
    patches: [without('lib/node/run/refused-directory.ts', "this.#failed(new OpenError('copied', text))")],
    by: { scenario: 'membership/clone-of-a-sole-voter-ends' }
  },
  {
    name: 'ends-with-an-outdated-directory-of-a-first-voter',
    invariant: 'ID5',
    also: ['StrettoError: no other voter can send the missing records'],
    patches: [
      { file: 'lib/storage/log/recovery.ts', find: 'if (isOutdated || !isOnlyVoterId(', replace: 'if (!isOnlyVoterId(' }
    ],
    by: { scenario: 'snapshots/snapshot-of-a-first-voter-returns' }
  },
  {
    name: 'leads-alone-with-a-log-that-others-have-continued',
    invariant: 'IX1',
    also: [],
    patches: [
      without('lib/raft/core.ts', 'throw new LogOutdated()'),
      without('lib/raft/follower.ts', 'throw new LogOutdated()')
    ],
    by: { scenario: 'deploys/only-voter-returns-without-restart' }
  },
  {
    name: 'elects-a-leader-without-entries-that-a-peer-knows-to-be-committed',
    invariant: 'ID5',
    also: ['IX1: no committed record is truncated'],
    patches: [without('lib/raft/core.ts', 'state.committedElsewhere = committed')],
    by: { scenario: 'membership/clone-without-last-writes-elects-no-leader' }
  }
]
