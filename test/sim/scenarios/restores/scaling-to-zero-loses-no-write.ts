// Ephemeral instances are scaled to one and to zero while clients write. The bucket is down before and during one stop,
// so that the log no longer continues the backup. A learner outlives another stop, and then several new instances
// compete for the closed backup.
import { checkPlatform } from '../../../helpers/sim/platform/platform.ts'
import { plainCase, type Step } from '../../../helpers/sim/platform/steps.ts'

export function scenario(): Promise<void> {
  const toZero = { kind: 'scale-to-zero', to: 1, afterMs: 4_000 } as const
  const steps: Step[] = [
    { kind: 'scale', to: 1 },
    { ...toZero, outageMs: 60_000, to: 2 },
    { ...toZero, leavesReader: true, to: 6 }
  ]
  return checkPlatform([plainCase(1, steps, { isEphemeral: true })])
}
