// Entry point `stretto/queue`: job queues in the store. Programs that do not import it contain none of its code.
export type { QueueStats } from './queue/job-listing.ts'
export {
  type CreateQueue,
  createQueue,
  type JobPage,
  type JobPage as DeadJobs,
  type JobQueue,
  type QueueTransaction
} from './queue/job-queue.ts'
export type { JobCounts, JobInfo, JobState } from './queue/job-record.ts'
export type { JobEnd } from './queue/job-result.ts'
export type { ActiveJob, JobHandler } from './queue/job-run.ts'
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
} from './queue/queue-options.ts'
export type { QueueWorker } from './queue/worker.ts'
