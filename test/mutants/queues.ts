// Bugs in job queues: jobs that are lost, stuck or completed twice.
import { type Mutant, without } from './mutant.ts'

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
      { file: 'bin/support/put-back.ts', find: 'withWholeQueues(this.#terms.range)', replace: 'this.#terms.range' }
    ],
    by: { scenario: 'partial-undo-keeps-jobs-completed' }
  },
  {
    name: 'undo-of-a-part-ignores-earlier-claims',
    invariant: 'IF3',
    also: [],
    patches: [without('bin/support/put-back.ts', ', ...claimPrefixes')],
    by: { scenario: 'partial-undo-keeps-jobs-completed' }
  }
]
