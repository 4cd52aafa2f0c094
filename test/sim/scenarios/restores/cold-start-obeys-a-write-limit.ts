// The bucket accepts one write a second to each object, as Google Cloud Storage and R2 do. A claim writes the head
// several times in a row, and so do a survivor that gives up and the last voter.
import { checkSite, checkStorm } from '../../../helpers/sim/platform/site.ts'

export async function scenario(): Promise<void> {
  // This instance makes its trial writes before the claim, so they do not separate the first two writes of the head.
  await checkSite(
    site => {
      site.bucket.writeIntervalMs = 1_000
      return site.start()
    },
    { isIsolated: true, isPrepared: true }
  )
  await checkStorm(
    [
      { kind: 'settle', afterMs: 0 },
      { kind: 'kill', who: 'leader', afterMs: 3_000 }
    ],
    { instances: 2, limitsWrites: true }
  )
}
