// The classes of faults, and the random schedules made of them.
import { StrettoError } from '../../base/errors/errors.ts'
import type { Random } from '../../base/random.ts'

interface FaultSpec {
  /** Mean time between two faults of this class, milliseconds. */
  readonly everyMs: number
  /** Shortest and longest duration; 0 to 0 if it has none. */
  readonly msMin: number
  readonly msMax: number
  readonly amountMin: number
  readonly amountMax: number
  /** Unit and meaning of the amount, and what the fault does. */
  readonly text: string
}

function faultSpec(
  everyMs: number,
  [msMin, msMax]: readonly [number, number],
  [amountMin, amountMax]: readonly [number, number],
  text: string
): FaultSpec {
  return { everyMs, msMin, msMax, amountMin, amountMax, text }
}

const atOnce = [0, 0] as const

/** All classes, in the order of the documentation. */
export const faultClasses = {
  partition: faultSpec(4_000, [100, 4_000], [0, 1], 'the network is split into two parts (amount: which nodes)'),
  'one-way': faultSpec(5_000, [100, 3_000], [0, 1], 'messages from a node are lost, or those to it (amount below 0.5)'),
  bridge: faultSpec(8_000, [500, 4_000], [0, 1], 'two halves are connected only by the node between them'),
  ring: faultSpec(8_000, [500, 4_000], [0, 1], 'each node reaches only its neighbours in a ring, a majority for each'),
  flapping: faultSpec(
    9_000,
    [500, 4_000],
    [20, 400],
    'a node is disconnected and reconnected repeatedly (amount: ms of each phase)'
  ),
  'isolate-leader': faultSpec(
    6_000,
    [200, 3_000],
    [0, 1],
    'the leader is disconnected, also from clients if the amount is above 0.5'
  ),
  drop: faultSpec(
    4_000,
    [200, 4_000],
    [0.01, 0.3],
    'messages between nodes are lost (amount: probability), and all others delayed'
  ),
  duplicate: faultSpec(5_000, [200, 4_000], [0.01, 0.3], 'messages between nodes arrive twice (amount: probability)'),
  delay: faultSpec(4_000, [200, 4_000], [5, 300], 'messages take longer (amount: up to this many ms)'),
  reorder: faultSpec(
    5_000,
    [200, 4_000],
    [0.05, 0.5],
    'messages between nodes arrive in another order (amount: probability)'
  ),
  'late-message': faultSpec(
    5_000,
    [500, 4_000],
    [200, 2_000],
    'single messages arrive so late that their sender may have restarted (amount: up to this many ms)'
  ),
  bandwidth: faultSpec(6_000, [500, 4_000], [20, 2_000], 'connections are limited in bandwidth (amount: KiB/s)'),
  'half-open': faultSpec(7_000, [500, 5_000], [0, 1], 'a connection looks open to the sender and transports nothing'),
  reset: faultSpec(3_000, atOnce, [0, 1], 'the connections of a node are closed, as by a restarting router'),
  crash: faultSpec(
    3_000,
    [0, 4_000],
    [0, 40],
    'a process is killed at its n-th side effect from now (amount: n) and restarted'
  ),
  'run-end': faultSpec(
    7_000,
    [50, 1_500],
    [1, 50],
    'a node restarts within its process while work is in progress (amount: ms of the break)'
  ),
  'crash-all': faultSpec(20_000, [0, 1_500], [0, 1], 'all nodes lose power at the same time'),
  pause: faultSpec(5_000, [50, 3_000], [0, 1], 'a process is paused (SIGSTOP) and continued'),
  stall: faultSpec(3_000, [20, 900], [0, 1], 'the event loop of a process is blocked'),
  slow: faultSpec(6_000, [500, 4_000], [0.2, 8], 'each event of a process takes time (amount: ms)'),
  clock: faultSpec(
    6_000,
    [500, 8_000],
    [0.9, 1.1],
    'a clock runs at another rate (amount), and jumps forward if that is above 1.05, except with leases for reads'
  ),
  'lost-writes': faultSpec(5_000, [0, 2_500], [0, 1], 'a node loses power, and any part of the unsynced writes'),
  torn: faultSpec(6_000, [0, 2_500], [0, 1], 'a node loses power in the middle of a write'),
  'bit-rot': faultSpec(9_000, [0, 2_000], [1, 30], 'the disk of a stopped node loses or changes data (amount: which)'),
  'io-error': faultSpec(
    6_000,
    [50, 1_000],
    [0.05, 0.8],
    'writes and syncs fail, completed or not (amount: four times the probability)'
  ),
  'read-error': faultSpec(
    6_000,
    [50, 2_000],
    [0, 1],
    'reads of the state fail (amount: probability), or those of one sector permanently (amount below 0.3)'
  ),
  'full-disk': faultSpec(9_000, [100, 2_500], [0, 1], 'there is little or no disk space (amount: how much, from none)'),
  'slow-disk': faultSpec(5_000, [300, 4_000], [3, 60], 'a disk is slower (amount: by this factor)'),
  'hung-disk': faultSpec(8_000, [200, 6_000], [0, 1], 'a disk does not respond, and then completes everything'),
  'wiped-disk': faultSpec(25_000, atOnce, [0, 1], 'a disk is lost permanently, and its node with it'),
  compaction: faultSpec(
    9_000,
    [1_000, 6_000],
    [0.5, 6],
    'logs are compacted early (amount: KiB), so that slow followers need a snapshot'
  ),
  members: faultSpec(
    6_000,
    atOnce,
    [0, 1],
    'the membership changes: promotion, demotion, removal or replacement of a member (amount: which)'
  )
} satisfies Record<string, FaultSpec>

/** A kind of fault that the simulator can inject. */
export type FaultClass = keyof typeof faultClasses
/** All fault classes. */
export const faultNames = Object.keys(faultClasses) as readonly FaultClass[]

/** One fault. A schedule is a list of them. */
export interface FaultEvent {
  /** Virtual milliseconds since the start. */
  readonly at: number
  readonly kind: FaultClass
  /** Position of a node from 0, or the leader at that time. */
  readonly node: number | 'leader'
  /** How long it lasts; for a crash, how long the process stays down. */
  readonly ms: number
  /** In the unit of its class. */
  readonly amount: number
}

/** Number of faults of each class that took effect. */
export type FaultCounts = Partial<Record<FaultClass, number>>

/**
 * The classes that a caller names: `all`, or a list of names.
 * @throws StrettoError BAD_REQUEST for an unknown name
 */
export function readFaultClasses(named: 'all' | readonly string[]): readonly FaultClass[] {
  if (named === 'all') return faultNames
  const chosen = new Set<FaultClass>()
  for (const name of named) {
    if (name === 'all') for (const each of faultNames) chosen.add(each)
    else if (isFaultClass(name)) chosen.add(name)
    else throw new StrettoError('BAD_REQUEST', `there is no fault '${name}': one of all, ${faultNames.join(', ')}`)
  }
  return [...chosen]
}

export function isFaultClass(name: string): name is FaultClass {
  return Object.hasOwn(faultClasses, name)
}

/**
 * Creates random faults of these classes within `durationMs`. Each class has its own random stream, so leaving one out
 * does not change the others. All classes share one factor for the frequency, so a seed is mostly calm or mostly
 * stormy.
 */
export function scheduleFaults(
  randomOf: (name: string) => Random,
  classes: readonly FaultClass[],
  nodes: number,
  durationMs: number
): FaultEvent[] {
  const events: FaultEvent[] = []
  const rarity = 0.6 + (randomOf('mood').below(1000) / 1000) * 2
  for (const kind of classes) {
    const { everyMs, msMin, msMax, amountMin, amountMax } = faultClasses[kind]
    const random = randomOf(`fault ${kind}`)
    const between = (min: number, max: number): number => min + (random.below(10_000) / 10_000) * (max - min)
    // With many classes, each one is less frequent, so that the cluster can make progress.
    const every = everyMs * rarity * Math.max(1, classes.length / 12)
    for (let at = between(0, 2 * every); at < durationMs; at += 20 + between(0, 2 * every)) {
      const node = random.below(4) === 0 ? 'leader' : random.below(nodes)
      const amount = Math.round(between(amountMin, amountMax) * 1000) / 1000
      events.push({ at: Math.round(at), kind, node, ms: Math.round(between(msMin, msMax)), amount })
    }
  }
  return events.toSorted((a, b) => a.at - b.at)
}
