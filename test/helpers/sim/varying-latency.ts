// Runs work while the round trip between the regions rises and falls. Code that adapts to the latency then changes its
// batches, windows and pace in the middle of that work, which it never does at a constant distance.
import { inspect, isDeepStrictEqual } from 'node:util'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { check, Violation } from '../../../lib/sim/oracle/violation.ts'
import { onTestbed, type Testbed } from '../../tools/scoreboard/testbed/testbed.ts'

/** The round trips of each run, which repeat. A run begins far or near, because many estimates keep an extreme. */
const profilesMs = [
  [150, 10, 300, 40],
  [20, 200, 60, 120]
] as const
const roundTripsPerPhase = 6

/** Runs `work` under the changing latency, and checks that it takes at most this many of the current round trips. */
export type Within = <T>(roundTripsMax: number, work: () => Promise<T>) => Promise<T>

/** Calls `run` for each profile, with a testbed that it must start. The regions are near outside of `within`. */
export async function underVaryingLatency(run: (testbed: Testbed, within: Within) => Promise<void>): Promise<void> {
  for (const [at, profile] of profilesMs.entries()) {
    await onTestbed({}, async testbed => {
      await run(testbed, (roundTripsMax, work) => runWithin(testbed, profile, roundTripsMax, work))
      return {}
    })(at + 1)
  }
}

async function runWithin<T>(
  testbed: Testbed,
  profile: readonly number[],
  roundTripsMax: number,
  work: () => Promise<T>
): Promise<T> {
  const { conditions } = testbed.regions
  testbed.change({ roundTripMs: profile[0]! })
  const result = work()
  const ended = result.then(
    () => 'ended',
    (error: unknown) => {
      throw error instanceof StrettoError ? new Violation('IL16', `a call fails: ${error.message}`) : error
    }
  )
  let roundTrips = 0
  for (let outcome; outcome !== 'ended'; roundTrips++) {
    check(
      roundTrips < roundTripsMax,
      'IL16',
      () => `the work takes over ${roundTripsMax} round trips of ${profile.join(', ')} ms`
    )
    const previousMs = testbed.regions.conditions.roundTripMs
    const roundTripMs = profile[Math.floor(roundTrips / roundTripsPerPhase) % profile.length]!
    testbed.change({ roundTripMs })
    // After a fall, messages still wait behind those that were sent before it.
    outcome = await Promise.race([ended, testbed.sleep(Math.max(roundTripMs, previousMs / 2))])
  }
  check(roundTrips > 2 * roundTripsPerPhase, 'IL16', () => 'the work ends before the latency has risen and fallen')
  testbed.change(conditions)
  return await result
}

export function checkResult(what: string, found: unknown, expected: unknown): void {
  check(isDeepStrictEqual(found, expected), 'IL16', () => `${what}: ${inspect(found)} instead of ${inspect(expected)}`)
}

/** Returns the numbers from 1 to `count`. */
export function countTo(count: number): number[] {
  return Array.from({ length: count }, (_, at) => at + 1)
}
