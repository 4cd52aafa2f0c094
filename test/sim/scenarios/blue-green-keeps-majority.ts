// All voters get SIGTERM at once while learners are ready.
import { checkPlatform } from '../../helpers/sim/platform/platform.ts'
import { plainCase } from '../../helpers/sim/platform/steps.ts'

export function scenario(): Promise<void> {
  const step = { kind: 'blue-green', rollbackAfterMs: null } as const
  // Between signals that are spread, the leader may have the time to replace one voter after the other.
  return checkPlatform([plainCase(1, [step, step]), plainCase(1, [step], { hasSimultaneousSignals: true })])
}
