// Simulates runs with faults, and follows their consensus cores in the model.
import type { FaultClass } from '../../../lib/sim/faults/schedule.ts'
import { runSeed } from '../../../lib/sim/run.ts'
import { CoreStepReporter } from '../../../lib/sim/trace/core-steps.ts'
import { RunFollower } from './follow-run.ts'

/** Faults that lead to elections, restarts, other members and corrupt logs. */
export const coreFaults: readonly FaultClass[] = [
  'crash',
  'partition',
  'isolate-leader',
  'members',
  'compaction',
  'bit-rot',
  'wiped-disk',
  'lost-writes',
  'reorder',
  'duplicate',
  'late-message'
]

/** Simulates the run of this seed. Its follower tells whether it is a behaviour of the model. */
export async function followSeed(seed: number, faults: readonly FaultClass[] = coreFaults): Promise<RunFollower> {
  const follower = new RunFollower()
  const steps = new CoreStepReporter(step => follower.follow(step))
  const limits = seed % 2 === 0 ? 'production' : 'small'
  await runSeed({ seed, nodes: seed % 3 === 0 ? 5 : 3, clients: 1, limits, faults, durationMs: 6_000, steps })
  return follower
}
