// After hundreds of cold starts, the only instance is killed.
import { checkStorm } from '../../../helpers/sim/platform/site.ts'

export function scenario(): Promise<void> {
  const events = [
    { kind: 'settle', afterMs: 0 },
    { kind: 'kill', who: 'all', afterMs: 3_000 }
  ] as const
  return checkStorm(events, { generations: 300 })
}
