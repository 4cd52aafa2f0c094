// Lets the queue workers of an instance finish their jobs before a handover. Afterwards they could not store the
// outcomes, so the next instance would run those jobs again.
import type { Env } from '../../base/env.ts'
import type { PausableWorker, WorkerControl } from '../../client/worker-control.ts'

/** How long running jobs may take. The visitors of the next instance wait meanwhile. */
const jobsMsMax = 5_000
/** How long the workers may take to return the other jobs. An owner whose writes fail must still hand over. */
const withdrawalMsMax = 2_000

/** The queue workers of one store. */
export class WorkerDrain implements WorkerControl {
  readonly workers = new Set<PausableWorker>()
  readonly #env: Pick<Env, 'after'>
  #pause = new AbortController()

  constructor(env: Pick<Env, 'after'>) {
    this.#env = env
  }

  get paused(): AbortSignal {
    return this.#pause.signal
  }

  /** Stops all claims, also those of workers that start later, and waits briefly for the running jobs. */
  pause(): Promise<void> {
    this.#pause.abort()
    return this.#awaitEach(worker => worker.awaitJobs(), jobsMsMax)
  }

  /** Returns the jobs that still run to their queues. Call it after `pause`. */
  withdraw(): Promise<void> {
    return this.#awaitEach(worker => worker.withdraw(), withdrawalMsMax)
  }

  resume(): void {
    this.#pause = new AbortController()
    for (const worker of this.workers) worker.resume()
  }

  #awaitEach(step: (worker: PausableWorker) => Promise<void>, msMax: number): Promise<void> {
    return new Promise((resolve, reject) => {
      const cancel = this.#env.after(msMax, resolve)
      Promise.all(Array.from(this.workers, step))
        .finally(cancel)
        .then(() => resolve(), reject)
    })
  }
}
