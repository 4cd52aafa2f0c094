// New instances start in a zone that cannot reach their cluster. They wait, and join when the zone is back.
import { checkPlatform } from '../../../helpers/sim/platform/platform.ts'
import { plainCase } from '../../../helpers/sim/platform/steps.ts'

export function scenario(): Promise<void> {
  const step = { kind: 'cut-zone', starts: 3, ms: 20_000, isEmpty: true } as const
  return checkPlatform([plainCase(1, [step], { newSortFirst: true })])
}
