// Bugs in job queues: jobs that are lost, stuck, completed twice or started at the wrong moment.
import { type Mutant, without } from './mutant.ts'

/** A bug that the model of the queue finds. `file` is relative to `lib/`. */
function againstModel(name: string, file: string, find: string, replace: string): Mutant {
  const patches = [{ file: `lib/${file}`, find, replace }]
  return { name, invariant: 'IF3', also: [], patches, by: { scenario: 'queue-follows-its-model' } }
}

export const queues: readonly Mutant[] = [
  {
    name: 'claims-a-job-without-fencing',
    invariant: 'IF3',
    also: [],
    patches: [
      {
        file: 'lib/queue/store/job-table.ts',
        find: '.commit({ fencing: registration.fencing })',
        replace: '.commit()'
      }
    ],
    by: { scenario: 'late-claim-is-fenced' }
  },
  {
    name: 'undo-of-a-part-ignores-the-claims',
    invariant: 'IF3',
    also: [],
    patches: [
      { file: 'lib/undo/put-back.ts', find: 'withWholeQueues(this.#terms.range)', replace: 'this.#terms.range' }
    ],
    by: { scenario: 'partial-undo-keeps-jobs-completed' }
  },
  {
    name: 'undo-of-a-part-ignores-earlier-claims',
    invariant: 'IF3',
    also: [],
    patches: [without('lib/undo/put-back.ts', ', ...claimPrefixes')],
    by: { scenario: 'partial-undo-keeps-jobs-completed' }
  },
  againstModel(
    'starts-jobs-without-a-group-before-urgent-groups',
    'queue/worker/next-jobs.ts',
    'ofJob > ofGroup || (ofJob === ofGroup && !isGroupNext)',
    'ofJob !== noJob'
  ),
  againstModel(
    'starts-jobs-of-a-paused-group',
    'queue/worker/group-visit.ts',
    'this.#state.settings.isPaused !== true &&',
    ''
  ),
  againstModel(
    'forgets-the-starts-of-a-group',
    'queue/worker/group-visit.ts',
    'new RecentStarts(state.rate)',
    'new RecentStarts(undefined)'
  ),
  againstModel(
    'leaves-a-group-resting-after-its-job',
    'queue/store/job-table.ts',
    'if (wake !== undefined) wakes.add(wake)',
    ''
  ),
  againstModel(
    'plans-by-the-own-clock',
    'queue/store/node-clock.ts',
    'return this.#clock.now()',
    'return this.#session.context.env.wallClock!()'
  ),
  {
    name: 'gives-a-queue-no-overdraft',
    invariant: 'IF3',
    also: [],
    patches: [
      {
        file: 'lib/state/kv/quotas/quota-table.ts',
        find: 'version < overdraftVersion || !movesJobs(change)',
        replace: 'true'
      }
    ],
    by: { scenario: 'full-queue-drains' }
  }
]
