// A blue/green deploy stops all voters together, and a rolling update stops voters together with learners.
import { checkPlatform } from '../../../helpers/sim/platform/platform.ts'
import { plainCase } from '../../../helpers/sim/platform/steps.ts'

export function scenario(): Promise<void> {
  const blueGreen = { kind: 'blue-green', rollbackAfterMs: null } as const
  const rolling = { kind: 'rolling-update', surge: 0.25, unavailable: 0.25, rollbackAfterMs: null } as const
  return checkPlatform([
    plainCase(1, [blueGreen, blueGreen]),
    // Between signals that are spread, the leader may have the time to replace one voter after the other.
    plainCase(1, [blueGreen], { hasSimultaneousSignals: true }),
    plainCase(1, [rolling, { kind: 'scale', to: 3 }], { instances: 8 })
  ])
}
