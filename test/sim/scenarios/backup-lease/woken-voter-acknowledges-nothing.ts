// The only instance is suspended and leaves DNS. It wakes after another one has taken the backup over, and does not
// reach the bucket at first.
import { checkStorm } from '../../../helpers/sim/platform/site.ts'

export function scenario(): Promise<void> {
  return checkStorm([
    { kind: 'settle', afterMs: 0 },
    { kind: 'lose-bucket', who: 'leader', ms: 45_000, afterMs: 3_000 },
    { kind: 'suspend', who: 'leader', ms: 35_000, isUnlisted: true, afterMs: 0 }
  ])
}
