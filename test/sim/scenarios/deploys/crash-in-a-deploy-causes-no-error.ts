// The owner crashes beside an instance that has seen its heartbeats, and that gets the visitors next.
import { checkTraffic } from '../../../helpers/sim/platform/site.ts'

export async function scenario(): Promise<void> {
  await checkTraffic([
    { kind: 'crash', who: 'old', ms: 10_000 },
    { kind: 'crash', who: 'new', ms: 25_000 }
  ])
}
