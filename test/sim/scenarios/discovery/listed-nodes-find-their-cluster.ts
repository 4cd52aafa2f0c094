// All nodes of a `--cluster` list stop while two further ones keep the cluster running, and return with empty disks.
import { checkPlatform } from '../../../helpers/sim/platform/platform.ts'
import { plainCase } from '../../../helpers/sim/platform/steps.ts'

export function scenario(): Promise<void> {
  return checkPlatform([plainCase(1, [{ kind: 'replace-listed' }], { instances: 5, isListed: true })])
}
