// The thread that runs the jobs of one tree, one after the other.
import { workerData } from 'node:worker_threads'
import type { OwnThreadData } from '../../base/process/own-thread.ts'
import { type Job, type JobResult, runJob } from '../lsm/jobs.ts'
import { observedDirectory } from '../lsm/observed-directory.ts'
import { FileTableDirectory } from './file-table-directory.ts'

/** The answer to a job. An error loses its class and its code between threads, so both are named. */
export interface JobAnswer {
  readonly result: JobResult | null
  readonly code?: string | undefined
  readonly message?: string
}

/** Each message wakes the thread of the node. */
const progressEveryMs = 100

const { port, data: path } = workerData as OwnThreadData<string>
const directory = observedDirectory(new FileTableDirectory(path), reportProgress)
let reportedAt = 0
port.on('message', (job: Job) => port.postMessage(answer(job), []))
port.postMessage('loaded', [])

function reportProgress(): void {
  if (performance.now() - reportedAt < progressEveryMs) return
  reportedAt = performance.now()
  port.postMessage('progressed', [])
}

function answer(job: Job): JobAnswer {
  reportedAt = performance.now()
  try {
    const steps = runJob(directory, job)
    for (;;) {
      const step = steps.next()
      if (step.done === true) return { result: step.value }
    }
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException
    return { result: null, code, message }
  }
}
