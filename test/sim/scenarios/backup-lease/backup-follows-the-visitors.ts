// One container is deployed in each order that platforms use, while its application also works in the background.
import { checkTraffic } from '../../../helpers/sim/platform/site.ts'

export function scenario(): Promise<void> {
  return checkTraffic([
    { kind: 'deploy', idleMs: 10_000, sigtermAfterMs: 60_000 },
    { kind: 'deploy', idleMs: 0, sigtermAfterMs: -1_000 },
    { kind: 'rollback', ms: 15_000 },
    { kind: 'faulty-deploy', defect: 'secret' },
    { kind: 'smoke-tests', count: 2 },
    { kind: 'lost-permission', part: 'listings', ms: 5_000 },
    { kind: 'lost-permission', part: 'reads', ms: 5_000 },
    { kind: 'split', ms: 200_000, everyMs: 5_000 }
  ])
}
