// All voters get SIGTERM at once while learners are ready.
import { checkPlatform } from '../../help/sim/deploys/platform.ts'
import { plainCase } from '../../help/sim/deploys/steps.ts'

export function scenario(): Promise<void> {
  const step = { kind: 'blue-green', rollbackAfterMs: null } as const
  return checkPlatform([plainCase(1, [step, step])])
}
