// Bugs in job queues: jobs that are lost, stuck, completed twice or started at the wrong moment.
import { type Mutant, without } from './mutant.ts'

/** A bug that a model of the queue finds. `file` is relative to `lib/`. */
function againstModel(
  name: string,
  file: string,
  find: string,
  replace: string,
  scenario = 'queues/queue-follows-its-model'
): Mutant {
  const patches = [{ file: `lib/${file}`, find, replace }]
  return { name, invariant: 'IF3', also: [], patches, by: { scenario } }
}

const scheduleChanges = 'queues/schedule-follows-its-changes'

export const queues: readonly Mutant[] = [
  againstModel(
    'changed-schedule-keeps-the-run-of-its-old-time-zone',
    'queue/format/schedule-times.ts',
    ' && a.timeZone === b.timeZone',
    '',
    scheduleChanges
  ),
  againstModel(
    'changed-schedule-keeps-the-run-of-its-old-expression',
    'queue/format/schedule-times.ts',
    ' && a.cron === b.cron',
    '',
    scheduleChanges
  ),
  againstModel(
    'changed-schedule-keeps-its-old-time-after-an-extra-run',
    'queue/format/schedule-times.ts',
    ', regularAt: declared.regularAt',
    '',
    scheduleChanges
  ),
  againstModel(
    'changed-schedule-postpones-its-next-run',
    'queue/store/staged-jobs.ts',
    'Math.min(next, stored.time)',
    'next',
    scheduleChanges
  ),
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
    by: { scenario: 'backup-lease/late-claim-is-fenced' }
  },
  {
    name: 'undo-of-a-part-ignores-the-claims',
    invariant: 'IF3',
    also: [],
    patches: [
      { file: 'lib/undo/put-back.ts', find: 'withWholeQueues(this.#terms.range)', replace: 'this.#terms.range' }
    ],
    by: { scenario: 'undo/partial-undo-keeps-jobs-completed' }
  },
  {
    name: 'undo-of-a-part-ignores-earlier-claims',
    invariant: 'IF3',
    also: [],
    patches: [without('lib/undo/put-back.ts', ', ...claimPrefixes')],
    by: { scenario: 'undo/partial-undo-keeps-jobs-completed' }
  },
  againstModel(
    'starts-jobs-whatever-their-priority',
    'queue/worker/next-jobs.ts',
    'later.priority - first.priority ||',
    'Number(later.priority !== noJob) - Number(first.priority !== noJob) ||'
  ),
  againstModel(
    'gives-a-slow-group-all-slots',
    'queue/worker/next-jobs.ts',
    ' || first.running - later.running',
    '',
    'queues/slots-are-filled-by-the-rule'
  ),
  againstModel(
    'reads-ahead-past-the-end-of-a-grouped-job',
    'queue/worker/dispatch.ts',
    ' && !mayMissTicket',
    '',
    'queues/slots-are-filled-by-the-rule'
  ),
  againstModel(
    'lowers-a-ticket-despite-a-new-urgent-job',
    'queue/worker/group-visit.ts',
    'if (priority < ticket.priority)',
    'if (false)',
    'queues/urgent-job-arrives-during-a-visit'
  ),
  againstModel(
    'counts-a-job-that-waits-for-room',
    'queue/store/job-table.ts',
    'return version > 1',
    'return false',
    'requests/waiting-for-room-holds-nothing'
  ),
  againstModel(
    'starts-jobs-of-a-paused-group',
    'queue/worker/group-visit.ts',
    'this.#state.settings.isPaused !== true &&',
    '',
    'queues/paused-group-starts-nothing'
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
    'ends-a-claim-without-its-replacement',
    'queue/store/job-table.ts',
    'if (hasJob(claim)) condition.push(cmp(replacementKey(claim.id)).absent())',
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
    by: { scenario: 'queues/full-queue-drains' }
  }
]
