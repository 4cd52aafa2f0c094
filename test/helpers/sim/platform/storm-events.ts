// What happens to the instances in a storm, as data. Nothing waits for the cluster to settle, so faults overlap
// with deploys and with each other.
import type { Random } from '../../../../lib/base/random.ts'
import type { Defect } from './instance.ts'

/** `leader`: the instance that leads, or any if none does. `followers`: all others. */
export type Victims = 'leader' | 'one' | 'oldest' | 'followers' | 'all'

export type StormAction =
  /** `defect`: these instances can never use the bucket. */
  | { readonly kind: 'start'; readonly count: number; readonly defect?: Defect }
  /** Waits until all instances are ready, for a test that needs a certain beginning. */
  | { readonly kind: 'settle' }
  /** SIGTERM, or the loss of the machine. Unless they are ephemeral, the instances lose one disk at a time. */
  | { readonly kind: 'stop' | 'kill'; readonly who: Victims }
  /** SIGKILL or SIGTERM. The process starts again with its disk after `ms`. */
  | { readonly kind: 'crash' | 'restart'; readonly who: Victims; readonly ms: number }
  /** `isUnlisted`: the machine leaves DNS meanwhile, and the platform starts another one. */
  | { readonly kind: 'suspend'; readonly who: Victims; readonly ms: number; readonly isUnlisted: boolean }
  /** The process that next sends a request to the bucket for the `count`th time is suspended at that step. */
  | { readonly kind: 'suspend-at-request'; readonly count: number; readonly ms: number; readonly isUnlisted: boolean }
  | { readonly kind: 'cut-zone'; readonly ms: number }
  /** The bucket refuses the requests of some instances, or of all including later ones. */
  | { readonly kind: 'lose-bucket'; readonly who: Victims; readonly ms: number }
  /** The bucket refuses the requests of these instances for good. */
  | { readonly kind: 'expire-credentials'; readonly who: Victims }
  /** The thread of an embedded node fails. Or its process gets SIGTERM, and the next one starts before it has ended. */
  | { readonly kind: 'fail-thread' | 'overlap'; readonly who: Victims }
  /** This share of the requests gets no answer, and may land late. */
  | { readonly kind: 'hang-requests'; readonly share: number; readonly ms: number }

export type StormEvent = StormAction & { readonly afterMs: number }

export interface Storm {
  /** The bucket has this many generations of earlier cold starts. */
  readonly generations: number
  /** A full backup takes this long to upload, and to read. */
  readonly stateMs: number
  /** A restore takes this much longer. */
  readonly restoreMs?: number
  /** The bucket accepts one write a second to an object. */
  readonly limitsWrites?: boolean
  /** After the storm, one of the listed addresses gets no new instance. */
  readonly leavesAddressDead?: boolean
  readonly events: readonly StormEvent[]
}

export function drawStorm(random: Random, eventCount: number, hasBucket: boolean): Storm {
  const drawPause = (): number => random.below([500, 4_000, 4_000, 16_000][random.below(4)]!)
  const events = Array.from({ length: eventCount }, () => ({ ...drawAction(random, hasBucket), afterMs: drawPause() }))
  if (!hasBucket) return { generations: 0, stateMs: 0, events }
  return {
    generations: random.chance(0.15) ? 100 + random.below(200) : 0,
    stateMs: random.chance(0.2) ? random.below(random.chance(0.3) ? 50_000 : 15_000) : 0,
    restoreMs: random.chance(0.1) ? 60_000 + random.below(180_000) : 0,
    limitsWrites: random.chance(0.25),
    leavesAddressDead: random.chance(0.5),
    events
  }
}

function drawAction(random: Random, hasBucket: boolean): StormAction {
  const who = (['leader', 'leader', 'one', 'one', 'followers', 'all'] as const)[random.below(6)]!
  const ms = 100 + random.below(random.chance(0.5) ? 5_000 : random.chance(0.95) ? 35_000 : 300_000)
  const isUnlisted = random.chance(0.6)
  const start: StormAction = { kind: 'start', count: 1 + random.below(2) }
  const actions: readonly StormAction[] = [
    start,
    start,
    start,
    { kind: 'stop', who },
    { kind: 'stop', who },
    { kind: 'kill', who },
    { kind: 'crash', who, ms: Math.min(ms, 15_000) },
    { kind: 'restart', who, ms: Math.min(ms, 15_000) },
    { kind: 'suspend', who, ms, isUnlisted },
    { kind: 'cut-zone', ms },
    { kind: random.chance(0.5) ? 'fail-thread' : 'overlap', who }
  ]
  const withBucket: readonly StormAction[] = [
    ...actions,
    { kind: 'suspend-at-request', count: 1 + random.below(30), ms, isUnlisted },
    { kind: 'lose-bucket', who, ms },
    { kind: 'expire-credentials', who },
    { ...start, defect: random.chance(0.5) ? 'key' : 'credentials' },
    { kind: 'hang-requests', share: 0.05 + random.below(30) / 100, ms }
  ]
  const possible = hasBucket ? withBucket : actions
  return possible[random.below(possible.length)]!
}
