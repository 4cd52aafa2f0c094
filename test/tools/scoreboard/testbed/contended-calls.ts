// Describes calls that compete for keys, draws them for a seed, and derives what an ideal schedule would make of them.
import type { Random } from '../../../../lib/base/random.ts'
import { arrivalTimes } from './load.ts'
import { nearMs } from './regions.ts'
import type { Layout } from './testbed.ts'

/** A kind has one of `perSecond`, `times` and `callers`. */
export interface CallKind {
  readonly perSecond?: number
  readonly times?: readonly number[]
  /** Each of these callers makes its next call when the last one has ended. */
  readonly callers?: number
  /** The default is `transact`. */
  readonly method?: 'update' | 'withLock'
  /** The transaction lists its keys in `reads`. */
  readonly listsKeys?: boolean
  /** How long the function awaits something else. This may depend on the time since the first call. */
  readonly workMs?: number | ((time: number) => number)
  /** How long the function computes. */
  readonly cpuMs?: number
  /** The numbers of the clients that make the calls; by default all. */
  readonly from?: readonly number[]
  /** Each call changes two among this many keys. By default, all calls change the same key. */
  readonly keyCount?: number
  readonly timeout?: number
}

export interface Competition extends Layout {
  /** The place of each client, as `Testbed.connect` takes it. */
  readonly clients: string
  readonly ms: number
  readonly calls: Readonly<Record<string, CallKind>>
}

export interface PlannedCall {
  readonly kind: CallKind
  readonly time: number
  readonly client: number
  readonly keys: readonly string[]
}

export const hotKey = 'key/0'
export const usualTimeoutMs = 5_000
/** In the ideal schedule, this many calls of a client share a turn if their functions await nothing. */
const pipelineDepth = 128

export function workMsAt({ workMs = 0 }: CallKind, time: number): number {
  return typeof workMs === 'number' ? workMs : workMs(time)
}

export function planCalls({ calls, clients, ms }: Competition, random: Random): PlannedCall[] {
  const drawKeys = (count: number): string[] => {
    const first = random.below(count)
    return [`key/${first}`, `key/${(first + 1 + random.below(count - 1)) % count}`]
  }
  const planned = Object.values(calls).flatMap(kind => {
    const { perSecond, callers = 0, times = Array<number>(callers).fill(0), from, keyCount } = kind
    return (perSecond === undefined ? times : arrivalTimes(random, perSecond, ms)).map(time => ({
      kind,
      time,
      client: from === undefined ? random.below(clients.length) : from[random.below(from.length)]!,
      keys: keyCount === undefined ? [hotKey] : drawKeys(keyCount)
    }))
  })
  return planned.toSorted((a, b) => a.time - b.time)
}

/**
 * Returns the wait of each call in one queue that knows the future, or null if it fails there. Calls run once, the
 * oldest first, and only if they will end in time. A turn takes their work, a round trip to the client, and a commit.
 * This is a yardstick and not a bound: another order can favour one kind of calls.
 */
export function idealWaits(competition: Competition, planned: readonly PlannedCall[]): Map<PlannedCall, number | null> {
  const { nodes = 'A', clients, roundTripMs = nearMs, syncMs = 1, ms } = competition
  const commitMs = syncMs + (nodes.length > 1 ? roundTripMs : 0)
  const [queue, waits, freeAt] = [[...planned], new Map<PlannedCall, number | null>(), new Map<string, number>()]
  for (const [at, first] of queue.entries()) {
    if (waits.has(first)) continue
    waits.set(first, null)
    const { kind, client, keys } = first
    const tripMs = clients[client]!.toUpperCase() === nodes[0] ? nearMs : roundTripMs
    const start = Math.max(first.time + tripMs / 2, ...keys.map(key => freeAt.get(key) ?? 0))
    const runMs = workMsAt(kind, start) + (kind.cpuMs ?? 0)
    let end = start + tripMs + commitMs
    for (const call of queue.slice(at, at + (kind.workMs === undefined ? pipelineDepth : 1))) {
      if (call.time > start || call.client !== client || call.kind !== kind || waits.get(call) != null) continue
      const answeredAt = end + runMs + tripMs / 2
      if (answeredAt - call.time > (kind.timeout ?? usualTimeoutMs)) break
      end += runMs
      for (const key of call.keys) freeAt.set(key, end)
      waits.set(call, answeredAt - call.time)
      if (kind.callers !== undefined && answeredAt < ms) queue.push({ ...call, time: answeredAt })
    }
  }
  return waits
}
