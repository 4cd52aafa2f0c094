// Workers with one slot each run a backlog of all kinds of jobs, and the model judges each of their steps.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { runQueueSeed } from '../../queue/workload.ts'

export async function scenario(): Promise<void> {
  // This seed has single slots, no quota and no faults of nodes.
  const violation = await runQueueSeed(2, new Map())
  check(violation === null, 'IF3', () => violation!)
}
