// The credentials of all listed nodes expire. A node that is not in their list joins with good ones, and becomes the
// leader. Then the listed nodes crash. They must read the backup before they open their logs, and only those logs have
// the address of the node that can read it for them.
import { checkStorm } from '../../../helpers/sim/platform/site.ts'

export function scenario(): Promise<void> {
  const events = [
    { kind: 'settle', afterMs: 0 },
    { kind: 'expire-credentials', who: 'all', afterMs: 0 },
    { kind: 'start', count: 1, afterMs: 0 },
    { kind: 'crash', who: 'followers', ms: 1_000, afterMs: 30_000 }
  ] as const
  return checkStorm(events, { isListed: true })
}
