// Instances that wait for `stretto init` start in a zone that is cut off. They join when the zone is back.
import { checkPlatform } from '../../../helpers/sim/platform/platform.ts'
import { plainCase } from '../../../helpers/sim/platform/steps.ts'

export function scenario(): Promise<void> {
  const step = { kind: 'cut-zone', starts: 3, ms: 12_000, isEmpty: true } as const
  return checkPlatform([plainCase(1, [step], { newSortFirst: true, waitForInit: true })])
}
