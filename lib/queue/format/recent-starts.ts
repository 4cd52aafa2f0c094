// The rate limit of a group: a sliding window over the starts of its jobs.
import { decodeText, encodeText } from '../../client/values/encoding.ts'
import { ttlMsMin } from '../../protocol/kv/commands.ts'
import type { GroupLimits } from './job-record.ts'

/**
 * The window is divided into this many steps, and the starts of one step share a counter. That keeps the stored value
 * small at any rate. Times are rounded up to the end of a step, so rounding never lets a group exceed its rate.
 */
const stepsPerWindow = 32

/** A number of starts, and the time at which they leave the window, in Unix milliseconds. */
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
   * Adapts the counters to a rate with a shorter window. After a change from 100 an hour to 5 a second, the earlier
   * starts would block the group for up to an hour. In such a case they are made to expire one new window from now.
   * Returns whether anything has changed.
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
