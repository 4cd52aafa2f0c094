// The thread that runs the jobs of one tree, one after the other.
import { workerData } from 'node:worker_threads'
import type { OwnThreadData } from '../../base/process/own-thread.ts'
import { type Job, type JobResult, runJob } from '../lsm/jobs.ts'
import { FileTableDirectory } from './file-table-directory.ts'

/** The answer to a job. An error loses its class and its code between threads, so both are named. */
export interface JobAnswer {
  readonly result: JobResult | null
  readonly code?: string | undefined
  readonly message?: string
}

const { port, data: path } = workerData as OwnThreadData<string>
const directory = new FileTableDirectory(path)
port.on('message', (job: Job) => port.postMessage(answer(job), []))
port.postMessage('loaded', [])

function answer(job: Job): JobAnswer {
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
