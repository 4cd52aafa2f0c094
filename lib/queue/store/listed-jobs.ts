// Lists jobs for a person, who changes one of them seconds or minutes later. Its id may belong to another job by then.
//
// The rule: a change applies only if nothing has written the job or its replacement since the list was read. Each run
// writes a schedule, and each failed attempt writes its job. A person is slower than those, so such a job counts as
// written only if it was created again, or declared differently.
import { equalBytes } from '../../base/bytes.ts'
import type { Entry } from '../../client/results.ts'
import type { Store } from '../../client/store.ts'
import { infoOf, type JobInfo, recordOf } from '../format/job-record.ts'
import { jobKey, replacementKey } from '../format/queue-keys.ts'
import { readPauseState } from './job-listing.ts'
import { JobTable } from './job-table.ts'
import { StagedJobs } from './staged-jobs.ts'

type Job = JobInfo<Uint8Array>
type Stored = Entry<Uint8Array> | null

export interface ListedJob extends Job {
  /** Runs `body` in the transaction that compares the job. False if the job has changed, or if `body` returns false. */
  readonly change: (body: (staged: StagedJobs) => Promise<boolean>) => Promise<boolean>
}

/** Returns what `list` reads, and gives each job the function that changes it. */
export async function listForChanges<Page extends { readonly jobs: readonly Job[] }>(
  queueKeys: Store<Uint8Array>,
  list: () => Promise<Page>
): Promise<Omit<Page, 'jobs'> & { readonly jobs: ListedJob[] }> {
  const jobs = new JobTable(queueKeys)
  // A write between this read and the list causes a needless refusal. With the reverse order, it would go unnoticed.
  const { revision } = await readPauseState(jobs, {})
  const page = await list()
  const listed = (job: Job): ListedJob => ({
    ...job,
    change: body => {
      const guarded = async (staged: StagedJobs): Promise<boolean> => {
        const [entry = null, replacement = null] = await staged.changes.tx.getMany([
          jobKey(job.id),
          replacementKey(job.id)
        ])
        return isAsListed(job, revision, entry, replacement) && (await body(staged))
      }
      return StagedJobs.transact(jobs, guarded, {})
    }
  })
  return { ...page, jobs: page.jobs.map(listed) }
}

function isAsListed(job: Job, revision: number, entry: Stored, replacement: Stored): boolean {
  if (replacement !== null && replacement.modRevision > revision) return false
  if (job.isReplacement) return replacement !== null
  const record = recordOf(entry)
  if (record === null || entry!.createRevision > revision) return false
  if (!record.everyMs && record.failures <= job.failures) return entry!.modRevision <= revision
  const current = infoOf(job.id, record, job.state, data => data)
  const declared = ['every', 'cron', 'timeZone', 'group', 'priority'] as const
  return declared.every(field => current[field] === job[field]) && equalBytes(record.data, job.data!)
}
