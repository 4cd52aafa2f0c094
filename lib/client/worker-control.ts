// How an embedded store pauses the queue workers of its client. Neither of the two imports the code of the other.

/** A worker that claims no jobs while its `WorkerControl` is paused. None of its calls rejects. */
export interface PausableWorker {
  /** Resolves when the paused worker has stored the outcomes of all its jobs. */
  awaitJobs(): Promise<void>
  /** Returns its running jobs to the queue without counting a failure, and ends its registration. */
  withdraw(): Promise<void>
  /** Called when the pause has ended. */
  resume(): void
}

export interface WorkerControl {
  /** Aborts when a pause begins. A new signal replaces it when that pause ends. */
  readonly paused: AbortSignal
  /** Each worker adds itself, and removes itself when it has stopped. */
  readonly workers: Set<PausableWorker>
}
