// Entry point `stretto/queue`: job queues in the store. Programs that do not import it contain none of its code.

export type { JobCounts, JobInfo, JobState } from './format/job-record.ts'
export {
  type CreateQueue,
  createQueue,
  type JobPage,
  type JobPage as DeadJobs,
  type JobQueue,
  type QueueTransaction
} from './job-queue.ts'
export type {
  AddOptions,
  JobGroup,
  JobPageOptions,
  JobPageOptions as DeadJobsOptions,
  JobTransaction,
  RemoveOptions,
  ResultOptions,
  WorkerOptions,
  WorkerStopOptions
} from './queue-options.ts'
export type { QueueStats } from './store/job-listing.ts'
export type { JobEnd } from './store/job-result.ts'
export type { ActiveJob, JobHandler } from './worker/job-run.ts'
export type { QueueWorker } from './worker/worker.ts'
