// Random elections among voters whose disks have different speeds.
import fc from 'fast-check'
import { leaseMsDefault } from '../../../lib/raft/config.ts'
import type { ElectionPlan } from './distant-election.ts'

const votersMax = 7

export function slowElectionPlans(writeMsMax: number): fc.Arbitrary<ElectionPlan> {
  const speed = fc.oneof(fc.constantFrom(2, writeMsMax), fc.integer({ min: 1, max: writeMsMax }))
  const plans = fc.record({
    count: fc.integer({ min: 3, max: votersMax }),
    seed: fc.nat(1_000_000),
    oneWayMs: fc.constantFrom(1, 20, 100),
    leaseMs: fc.constantFrom(0, leaseMsDefault),
    isJoint: fc.boolean(),
    isSilent: fc.boolean(),
    ahead: fc.subarray([1, 2, 3, 4, 5, 6]),
    writeMs: fc.oneof(
      speed.map(ms => Array.from({ length: votersMax }, () => ms)),
      fc.array(speed, { minLength: votersMax, maxLength: votersMax })
    )
  })
  // Two remaining voters do not survive the loss of their leader.
  return plans.filter(({ count, isJoint }) => count > 3 || !isJoint)
}

/** Returns how long the fastest quorum of the surviving voters takes for a write. */
export function quorumWriteMs({ count, isJoint = false, writeMs = [] }: ElectionPlan): number {
  const majorityMs = (first: number): number =>
    writeMs.slice(first, count - 1).toSorted((a, b) => a - b)[(count - first) >> 1]!
  return Math.max(majorityMs(0), isJoint ? majorityMs(1) : 0)
}
