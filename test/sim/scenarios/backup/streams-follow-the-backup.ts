// The only requests are streams with a watch. They move to a new instance, and back.
import { checkTraffic } from '../../../helpers/sim/platform/site.ts'

export async function scenario(): Promise<void> {
  await checkTraffic(
    [
      { kind: 'streams', readsFirst: false },
      { kind: 'slow-handover', ms: 5_000 }
    ],
    { hasBackgroundWork: false }
  )
  await checkTraffic([{ kind: 'streams', readsFirst: true }], { startMs: 0 })
}
