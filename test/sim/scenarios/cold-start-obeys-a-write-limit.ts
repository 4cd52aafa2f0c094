// The bucket accepts one write a second to each object, as Google Cloud Storage and R2 do. A claim writes the head
// several times in a row, and so do a survivor that gives up and the last voter.
import { checkStorm } from '../../helpers/sim/platform/site.ts'

export function scenario(): Promise<void> {
  return checkStorm(
    [
      { kind: 'settle', afterMs: 0 },
      { kind: 'kill', who: 'leader', afterMs: 3_000 }
    ],
    { instances: 2, limitsWrites: true }
  )
}
