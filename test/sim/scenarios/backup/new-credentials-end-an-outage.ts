// The credentials of a small cluster expire, and a deploy brings good ones: to instances that DNS lists, and to one
// that the list of nodes does not name.
import { checkPlatform } from '../../../helpers/sim/platform/platform.ts'
import { checkStorm } from '../../../helpers/sim/platform/site.ts'
import { plainCase } from '../../../helpers/sim/platform/steps.ts'

export async function scenario(): Promise<void> {
  const expiry = { kind: 'expire-credentials', afterMs: 15_000 } as const
  await checkPlatform([
    plainCase(1, [{ ...expiry, waitsForReady: true }], { isEphemeral: true, instances: 1 }),
    plainCase(1, [{ ...expiry, waitsForReady: false }], { isEphemeral: true, instances: 2 })
  ])
  const events = [
    { kind: 'settle', afterMs: 0 },
    { kind: 'expire-credentials', who: 'all', afterMs: 0 },
    { kind: 'crash', who: 'all', ms: 1_000, afterMs: 5_000 }
  ] as const
  await checkStorm(events, { isListed: true })
}
