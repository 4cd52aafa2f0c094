// Runs many seeds of `stretto sim` at the same time, each in one of several threads.
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { Worker } from 'node:worker_threads'
import type { SeedRange } from '../../../lib/sim/options.ts'
import { replayCommand } from '../../../lib/sim/replay.ts'
import type { RunReport } from '../../../lib/sim/run.ts'
import { RunSummary, type SimulateReport } from '../../../lib/sim/summary.ts'

/** What the threads run: a built file, which a source tree does not have. */
const workerFile = new URL('../bin/sim-worker.js', import.meta.url)

export const hasWorkerFile = existsSync(workerFile)

interface Watched {
  /** Ends the runs early. The report then covers the seeds before the first one that is missing. */
  readonly signal: AbortSignal
  /** Called for each seed, in their order. */
  readonly onSeed: (run: RunReport, done: number) => void
}

/** Runs the seeds in several threads, and returns the report that one thread would give. */
export async function simulateInThreads(
  range: SeedRange,
  threads: number,
  { signal, onSeed }: Watched
): Promise<SimulateReport> {
  const summary = new RunSummary(range.faults)
  const waiting = new Map<number, RunReport>()
  let given = 0
  let added = 0
  const report = (run: RunReport): void => {
    waiting.set(run.seed, run)
    for (;;) {
      const next = waiting.get(range.seed + added)
      if (next === undefined) return
      waiting.delete(next.seed)
      summary.add(next, replayCommand({ ...range, seed: next.seed }))
      added++
      onSeed(next, added)
    }
  }
  const runSeeds = async (worker: Worker): Promise<void> => {
    while (given < range.seeds) {
      // oxlint-disable-next-line unicorn/require-post-message-target-origin -- a thread has no origin
      worker.postMessage(range.seed + given++)
      const [run] = (await once(worker, 'message', { signal })) as [RunReport]
      report(run)
    }
  }
  const workers = Array.from({ length: Math.min(threads, range.seeds) }, () => {
    return new Worker(workerFile, { workerData: range })
  })
  try {
    await Promise.all(workers.map(runSeeds))
  } catch (error) {
    if (!signal.aborted) throw error
  } finally {
    await Promise.all(workers.map(worker => worker.terminate()))
  }
  return summary.report
}
