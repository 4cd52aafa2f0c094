// A node that the list of nodes does not name becomes the sole voter, and then all credentials expire. The next node
// has good ones and is not listed either, so neither of the two has the address of the other in its options.
import { checkStorm } from '../../../helpers/sim/platform/site.ts'

export function scenario(): Promise<void> {
  const events = [
    { kind: 'settle', afterMs: 0 },
    { kind: 'expire-credentials', who: 'all', afterMs: 0 },
    { kind: 'start', count: 1, afterMs: 0 },
    { kind: 'restart', who: 'followers', ms: 1_000, afterMs: 15_000 },
    { kind: 'expire-credentials', who: 'all', afterMs: 10_000 },
    { kind: 'settle', afterMs: 15_000 }
  ] as const
  return checkStorm(events, { isListed: true })
}
