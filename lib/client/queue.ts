// Entry point `stretto/queue`: job queues in the store. Programs that do not import it contain none of its code.
export {
  type CreateQueue,
  createQueue,
  type DeadJobs,
  type JobQueue,
  type QueueTransaction
} from './queue/job-queue.ts'
export type { JobCounts, JobInfo, JobState } from './queue/job-record.ts'
export type { ActiveJob, JobHandler } from './queue/job-run.ts'
export type { AddOptions, DeadJobsOptions, WorkerOptions, WorkerStopOptions } from './queue/queue-options.ts'
export type { QueueWorker } from './queue/worker.ts'
