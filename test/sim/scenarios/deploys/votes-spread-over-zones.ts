// Six instances start in three zones, and two learners in a far one. The votes are spread, also after a zone was lost.
import { checkPlatform } from '../../../helpers/sim/platform/platform.ts'
import { plainCase } from '../../../helpers/sim/platform/steps.ts'

export function scenario(): Promise<void> {
  const options = { instances: 6, namesZones: true, readers: 2, newSortFirst: true }
  return checkPlatform([plainCase(1, [{ kind: 'lose-zone' }], options)])
}
