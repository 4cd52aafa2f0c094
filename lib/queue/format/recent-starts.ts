// The rate limit of a group: a sliding window over the starts of its jobs.
import { decodeText, encodeText } from '../../client/encoding.ts'
import { ttlMsMin } from '../../protocol/kv/commands.ts'
import type { GroupLimits } from './job-record.ts'

/** Starts are counted in this many steps of the window, and rounded up: the value stays small at any rate. */
const stepsPerWindow = 32

/** How many starts count until a time, in Unix milliseconds. */
type Count = [until: number, count: number]

/** The starts of a group that count towards its rate. */
export class RecentStarts {
  readonly #counts: Map<number, number>

  /** A malformed value counts as no starts. */
  constructor(value: Uint8Array | undefined) {
    try {
      const counts = value === undefined ? [] : (JSON.parse(decodeText(value)) as Count[])
      this.#counts = new Map(counts.filter(count => count.length === 2 && count.every(Number.isSafeInteger)))
    } catch {
      this.#counts = new Map()
    }
  }

  /** The first time from `now` on at which a job with these limits may start. */
  allowedAt({ rateMax }: GroupLimits, now: number): number {
    if (rateMax === undefined) return now
    let sum = 0
    return this.#after(now).find(([, count]) => (sum += count) >= rateMax)?.[0] ?? now
  }

  add({ ratePerMs }: GroupLimits, now: number): void {
    if (!ratePerMs) return
    this.#count(endOfWindow(ratePerMs, now), 1)
  }

  /**
   * A start counts for the window of the rate under which it took place. If such starts would keep a job with these
   * limits waiting for more than its own window, they count as if they had taken place now. True if that is so.
   */
  shortenFor(limits: GroupLimits, now: number): boolean {
    const end = limits.ratePerMs ? endOfWindow(limits.ratePerMs, now) : Infinity
    if (this.allowedAt(limits, now) <= end) return false
    for (const [until, count] of this.#after(end)) {
      this.#counts.delete(until)
      this.#count(end, count)
    }
    return true
  }

  encode(now: number): { readonly value: Uint8Array; readonly ttl: number } {
    const counts = this.#after(now)
    return { value: encodeText(JSON.stringify(counts)), ttl: (counts[0]?.[0] ?? now) - now + ttlMsMin }
  }

  #count(until: number, count: number): void {
    this.#counts.set(until, (this.#counts.get(until) ?? 0) + count)
  }

  /** The latest first. */
  #after(now: number): Count[] {
    return [...this.#counts].filter(([until]) => until > now).toSorted(([a], [b]) => b - a)
  }
}

function endOfWindow(ratePerMs: number, now: number): number {
  const step = Math.ceil(ratePerMs / stepsPerWindow)
  return Math.ceil((now + ratePerMs) / step) * step
}
