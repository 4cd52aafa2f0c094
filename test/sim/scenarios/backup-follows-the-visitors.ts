// One container is deployed in each order that platforms use, while its application also works in the background.
import { checkPlatform } from '../../helpers/sim/platform/platform.ts'
import { plainCase } from '../../helpers/sim/platform/steps.ts'
import type { TrafficSwitch } from '../../helpers/sim/platform/traffic-switches.ts'

export function scenario(): Promise<void> {
  const switches: TrafficSwitch[] = [
    { kind: 'deploy', idleMs: 10_000, sigtermAfterMs: 60_000 },
    { kind: 'deploy', idleMs: 0, sigtermAfterMs: -1_000 },
    { kind: 'rollback', ms: 15_000 },
    { kind: 'faulty-deploy', defect: 'secret' },
    { kind: 'smoke-tests', count: 2 },
    { kind: 'lost-permission', part: 'listings', ms: 5_000 },
    { kind: 'lost-permission', part: 'reads', ms: 5_000 },
    { kind: 'split', ms: 200_000, everyMs: 5_000 }
  ]
  const recipe = { isEphemeral: true, isIsolated: true, isEmbedded: true, waitsForCopy: true, syncMsMax: 2 }
  return checkPlatform([
    plainCase(1, [], { ...recipe, traffic: { pauseMsMax: 1_500, hasBackgroundWork: true, switches } })
  ])
}
