// The deploys of one container, as data: when the platform moves the visitors, and when it sends SIGTERM.
import type { Random } from '../../../../lib/base/random.ts'
import type { Defect } from './instance.ts'

export type TrafficSwitch =
  /** `sigtermAfterMs` counts from the switch, and is negative if the signal comes first. */
  | { readonly kind: 'deploy'; readonly idleMs: number; readonly sigtermAfterMs: number }
  /** The visitors go to a new instance for `ms`, and then back to the old one, which has kept running. */
  | { readonly kind: 'rollback'; readonly ms: number }
  /** The new instance gets a single visitor so many times, while the old one has few. Then it gets all visitors. */
  | { readonly kind: 'smoke-tests'; readonly count: number }
  /** The old instance loses a part of its permissions `ms` before the switch, and SIGTERM comes minutes later. */
  | { readonly kind: 'lost-permission'; readonly part: 'listings' | 'reads'; readonly ms: number }
  /** Both instances have visitors for `ms`, each one visitor in about `everyMs`. Then the old one stops. */
  | { readonly kind: 'split'; readonly ms: number; readonly everyMs: number }
  /** An instance that could not restore the backup gets all visitors for a while. The owner must keep the backup. */
  | { readonly kind: 'faulty-deploy'; readonly defect: Defect | 'secret' }

export interface Traffic {
  /** The longest pause between two visitors. */
  readonly pauseMsMax: number
  /** The applications also make calls of their own. */
  readonly hasBackgroundWork: boolean
  readonly switches: readonly TrafficSwitch[]
}

export function drawTraffic(random: Random, count: number): Traffic {
  const drawSwitch = (): TrafficSwitch => {
    const sigtermAfterMs = [-random.below(3_000), 0, random.below(8_000), 60_000, random.below(300_000)][
      random.below(5)
    ]!
    const deploy = { kind: 'deploy', idleMs: random.below(20_000), sigtermAfterMs } as const
    const others: readonly TrafficSwitch[] = [
      { kind: 'rollback', ms: 12_000 + random.below(30_000) },
      { kind: 'split', ms: 60_000 + random.below(400_000), everyMs: 200 + random.below(20_000) },
      { kind: 'smoke-tests', count: 1 + random.below(2) },
      { kind: 'lost-permission', part: random.chance(0.5) ? 'listings' : 'reads', ms: random.below(100_000) },
      { kind: 'faulty-deploy', defect: (['key', 'credentials', 'secret'] as const)[random.below(3)]! }
    ]
    return random.chance(0.5) ? deploy : others[random.below(others.length)]!
  }
  const switches = Array.from({ length: count }, drawSwitch)
  return { pauseMsMax: 100 + random.below(1_500), hasBackgroundWork: random.chance(0.5), switches }
}
