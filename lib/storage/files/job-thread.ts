// Runs the jobs of a tree in a thread of its own, so that they do not hold up the requests of the node.

import { isDescriptorShortage } from '../../base/errors/error-causes.ts'
import { StrettoError } from '../../base/errors/errors.ts'
import { OwnThread } from '../../base/process/own-thread.ts'
import { type Job, type JobResult, type JobRunner, noResult } from '../lsm/jobs.ts'
import type { JobAnswer } from './job-worker.ts'

interface JobThreadParts {
  /** The built `job-worker.ts`. */
  readonly code: string
  /** The directory of the tree. */
  readonly path: string
  /** Creates the runner for all further jobs if no thread can start. */
  readonly fallback: (reason: Error) => JobRunner
}

/** A job keeps little on the heap, because rows and blocks are in buffers. A small limit makes V8 free those early. */
const resourceLimits = { maxYoungGenerationSizeMb: 3, maxOldGenerationSizeMb: 256 }

type ThreadMessage = JobAnswer | 'loaded' | 'progressed'

interface PendingJob {
  readonly job: Job
  readonly done: (error: Error | null, result: JobResult) => void
  readonly progressed: (() => void) | undefined
}

/** A `JobRunner` that passes jobs to a worker thread. The first job starts it. */
export class JobThread implements JobRunner {
  readonly #parts: JobThreadParts
  #thread: OwnThread<Job, ThreadMessage> | null = null
  /** A job is not sent earlier, because its rows move to the thread, and the fallback would not have them. */
  #isLoaded = false
  #fallback: JobRunner | null = null
  #pending: PendingJob | null = null

  constructor(parts: JobThreadParts) {
    this.#parts = parts
  }

  run(job: Job, done: PendingJob['done'], progressed?: () => void): void {
    if (this.#fallback !== null) return this.#fallback.run(job, done, progressed)
    this.#pending = { job, done, progressed }
    if (this.#thread === null) this.#start()
    else this.#send()
  }

  close(done: () => void): void {
    if (this.#fallback !== null) return this.#fallback.close(done)
    this.#pending = null
    const ended = done
    if (this.#thread === null) setImmediate(ended)
    else void this.#thread.terminate().then(ended)
  }

  #start(): void {
    const { code, path } = this.#parts
    try {
      this.#thread = new OwnThread({ code, data: path, resourceLimits, receive: message => this.#receive(message) })
    } catch (error) {
      return this.#fallBack(error as Error)
    }
    void this.#thread.exited.then(reason => {
      const hasWorked = this.#isLoaded
      this.#thread = null
      this.#isLoaded = false
      // After a fault in a job, such as a lack of memory, the next job starts another thread.
      if (hasWorked) this.#finish(reason, noResult)
      else this.#fallBack(reason)
    })
  }

  #fallBack(reason: Error): void {
    const pending = this.#pending
    if (pending === null) return
    // That shortage passes, and the job could not open its files without a thread either.
    if (isDescriptorShortage(reason)) return void setImmediate(() => this.#finish(reason, noResult))
    this.#pending = null
    this.#fallback = this.#parts.fallback(reason)
    this.#fallback.run(pending.job, pending.done, pending.progressed)
  }

  #send(): void {
    if (this.#pending === null) return
    const { job } = this.#pending
    this.#thread!.post(job, job.kind === 'write' ? job.rows.chunks.map(chunk => chunk.buffer as ArrayBuffer) : [])
  }

  #receive(message: ThreadMessage): void {
    if (message === 'progressed') return this.#pending?.progressed?.()
    if (message === 'loaded') {
      this.#isLoaded = true
      this.#send()
    } else if (message.result === null) this.#finish(errorOf(message), noResult)
    else this.#finish(null, message.result)
  }

  #finish(error: Error | null, result: JobResult): void {
    const pending = this.#pending
    this.#pending = null
    pending?.done(error, result)
  }
}

function errorOf({ code, message = '' }: JobAnswer): Error {
  if (code === 'CORRUPT' || code === 'BAD_REQUEST') return new StrettoError(code, message, { fate: 'not-applied' })
  return Object.assign(new Error(message), { code })
}
