// One deploy follows another so quickly that DNS lists only the addresses from before both, which the newest instances
// have taken over. They wait for a current answer, and join.
import { checkPlatform } from '../../../helpers/sim/platform/platform.ts'
import { plainCase } from '../../../helpers/sim/platform/steps.ts'

export function scenario(): Promise<void> {
  const step = { kind: 'blue-green', rollbackAfterMs: null } as const
  const terms = { reuseChance: 1, hasSlowestDns: true, syncMsMax: 2, delayMsMax: 1 }
  return checkPlatform([plainCase(1, [step, step, step], terms)])
}
