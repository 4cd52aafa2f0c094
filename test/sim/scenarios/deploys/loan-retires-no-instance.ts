// A deploy that has borrowed the backup is cancelled, or succeeds, at a time without visitors.
import { checkTraffic } from '../../../helpers/sim/platform/site.ts'

export async function scenario(): Promise<void> {
  for (const survivor of ['old', 'new'] as const)
    await checkTraffic([{ kind: 'quiet-loan', survivor }], { hasBackgroundWork: false })
}
