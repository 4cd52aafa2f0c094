// The state of a simulated node: the production storage engine on a simulated directory, in virtual time.
import type { Env } from '../../base/env.ts'
import type { JobRunner } from '../../storage/lsm/jobs.ts'
import { StepRunner } from '../../storage/lsm/step-runner.ts'
import type { TableDirectory } from '../../storage/lsm/table-directory.ts'
import type { StateLimits } from '../../storage/rows/limits.ts'
import { RowStore } from '../../storage/rows/row-store.ts'
import { SimTableDirectory, type SimTableDirectoryParts } from './sim-table-directory.ts'

interface SimStateParts extends Omit<SimTableDirectoryParts, 'took'> {
  readonly limits: StateLimits
  /** The Env of the process that uses the state. */
  readonly env: Env
  /** Called when the disk has rejected this many writes of a merge, which the tree repeats later. */
  readonly mergeRejected: (writes: number) => void
}

/** The state in this directory, not opened. */
export function createSimState(parts: SimStateParts): RowStore {
  const { env, drive, limits, mergeRejected } = parts
  /** Duration of the file operations since the last pause. */
  let owedMs = 0
  /** The manifest is saved for a write or for a merge. */
  let savesMerge = false
  const steps = (directory: TableDirectory): JobRunner => {
    const pause = (next: () => void): void => {
      const ms = owedMs
      owedMs = 0
      drive.later(env, ms, () => {
        const [before, isMerge] = [drive.rejectedWrites, savesMerge]
        next()
        if (isMerge) mergeRejected(drive.rejectedWrites - before)
      })
    }
    const runner = new StepRunner(directory, pause, limits)
    return {
      run: (job, done) => {
        if (job.kind !== 'save') savesMerge = job.kind !== 'write'
        runner.run(job, done)
      },
      close: done => runner.close(done)
    }
  }
  return new RowStore({
    env: {
      after: (ms, wake) => env.after(ms, wake),
      defer: turn => drive.later(env, drive.readMs, turn)
    },
    directory: () =>
      new SimTableDirectory({
        ...parts,
        took: ms => {
          owedMs += ms
        }
      }),
    runner: steps,
    limits
  })
}
