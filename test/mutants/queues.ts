// Bugs in job queues: jobs that are lost, stuck or completed twice.
import type { Mutant } from './mutant.ts'

export const queues: readonly Mutant[] = [
  {
    name: 'claims-a-job-without-fencing',
    invariant: 'IF3',
    also: [],
    patches: [
      {
        file: 'lib/client/queue/job-table.ts',
        find: '.commit({ fencing: registration.fencing })',
        replace: '.commit()'
      }
    ],
    by: { scenario: 'late-claim-is-fenced' }
  }
]
