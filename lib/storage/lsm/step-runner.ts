// Runs the jobs of a tree step by step beside other work: where there is no thread for them, and on the simulated disk.

import { type Job, type JobResult, type JobRunner, noResult, runJob } from './jobs.ts'
import { type TreeLimits, treeLimits } from './limits.ts'
import type { TableDirectory } from './table-directory.ts'

/** A `JobRunner` that works in the calling thread and yields between steps. */
export class StepRunner implements JobRunner {
  readonly #directory: TableDirectory
  readonly #pause: (next: () => void) => void
  readonly #limits: TreeLimits
  #closed = false

  /** `pause` calls `next` later, before each step and before the result. */
  constructor(directory: TableDirectory, pause: (next: () => void) => void, limits = treeLimits) {
    this.#limits = limits
    this.#directory = directory
    this.#pause = pause
  }

  run(job: Job, done: (error: Error | null, result: JobResult) => void, progressed?: () => void): void {
    const steps = runJob(this.#directory, job, this.#limits)
    const step = (): void => {
      if (this.#closed) return
      progressed?.()
      let next: IteratorResult<undefined, JobResult>
      try {
        next = steps.next()
      } catch (error) {
        return this.#later(() => done(error as Error, noResult))
      }
      if (next.done === true) this.#later(() => done(null, next.value))
      else this.#pause(step)
    }
    this.#pause(step)
  }

  close(done: () => void): void {
    this.#closed = true
    this.#pause(done)
  }

  #later(answer: () => void): void {
    this.#pause(() => {
      if (!this.#closed) answer()
    })
  }
}
