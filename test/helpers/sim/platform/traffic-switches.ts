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
  /**
   * Two new instances start together, and get the visitors one after the other. The two retired ones run until the end
   * of the case. `hasStrayVisitor`: the first of them gets one more visitor after it has handed the backup over.
   */
  | { readonly kind: 'three-revisions'; readonly hasStrayVisitor: boolean }
  /** One instance is killed `ms` after the new one has started. It had the visitors, and the other one gets them. */
  | { readonly kind: 'crash'; readonly who: 'old' | 'new'; readonly ms: number }
  /** The owner stops, and the next instance starts only `ms` later. */
  | { readonly kind: 'cold-start'; readonly ms: number }
  /** So many new instances in a row await the store, and are killed before they listen. A good one may follow. */
  | { readonly kind: 'failed-starts'; readonly count: number; readonly isMended?: boolean }
  /** The old instance has an open stream, and its last upload takes `ms`. Only scenarios have this step. */
  | { readonly kind: 'slow-handover'; readonly ms: number }
  /** The start of a new instance needs the store for longer than a loan lasts. Only scenarios have this step. */
  | { readonly kind: 'long-start' }
  /** A new instance borrows the backup for its start. Then the owner stops, and the other one gets no visitor. */
  | { readonly kind: 'quiet-loan'; readonly survivor: 'old' | 'new' }
  /** The old instance has an open stream, and the only request to the new one is a stream too. */
  | { readonly kind: 'streams'; readonly readsFirst: boolean }

export interface Traffic {
  /** The longest pause between two visitors. */
  readonly pauseMsMax: number
  /** The applications also make calls of their own. */
  readonly hasBackgroundWork: boolean
  /** The programs await calls of the store for this long before they listen. Absent: they listen first. */
  readonly startMs?: number
  /** Some requests to the bucket are slow, or fail. */
  readonly hasBucketFaults?: boolean
  /** How long the download of a full backup takes. Only scenarios set it. */
  readonly downloadMs?: number
  readonly switches: readonly TrafficSwitch[]
}

export function drawTraffic(random: Random, count: number): Traffic {
  const drawSwitch = (): TrafficSwitch => {
    const sigtermAfterMs = [-random.below(3_000), 0, random.below(8_000), 60_000, random.below(300_000)][
      random.below(5)
    ]!
    const deploy = { kind: 'deploy', idleMs: random.chance(0.5) ? 0 : random.below(20_000), sigtermAfterMs } as const
    const others: readonly TrafficSwitch[] = [
      { kind: 'rollback', ms: 12_000 + random.below(30_000) },
      { kind: 'split', ms: 60_000 + random.below(400_000), everyMs: 200 + random.below(20_000) },
      { kind: 'smoke-tests', count: 1 + random.below(2) },
      { kind: 'lost-permission', part: random.chance(0.5) ? 'listings' : 'reads', ms: random.below(100_000) },
      { kind: 'faulty-deploy', defect: (['key', 'credentials', 'secret'] as const)[random.below(3)]! },
      { kind: 'three-revisions', hasStrayVisitor: random.chance(0.5) },
      { kind: 'crash', who: random.chance(0.5) ? 'old' : 'new', ms: random.below(30_000) },
      { kind: 'cold-start', ms: random.below(30_000) },
      { kind: 'failed-starts', count: 1 + random.below(3), isMended: random.chance(0.5) },
      { kind: 'quiet-loan', survivor: random.chance(0.5) ? 'old' : 'new' },
      { kind: 'streams', readsFirst: random.chance(0.5) }
    ]
    return random.chance(0.25) ? deploy : others[random.below(others.length)]!
  }
  const switches = Array.from({ length: count }, drawSwitch)
  return {
    pauseMsMax: 100 + random.below(1_500),
    hasBackgroundWork: random.chance(0.5),
    hasBucketFaults: random.chance(0.3),
    ...(random.chance(0.4) && { startMs: random.chance(0.5) ? 0 : random.below(10_000) }),
    switches
  }
}
