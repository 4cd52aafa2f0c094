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
    const step = Math.ceil(ratePerMs / stepsPerWindow)
    const until = Math.ceil((now + ratePerMs) / step) * step
    this.#counts.set(until, (this.#counts.get(until) ?? 0) + 1)
  }

  encode(now: number): { readonly value: Uint8Array; readonly ttl: number } {
    const counts = this.#after(now)
    return { value: encodeText(JSON.stringify(counts)), ttl: (counts[0]?.[0] ?? now) - now + ttlMsMin }
  }

  /** The latest first. */
  #after(now: number): Count[] {
    return [...this.#counts].filter(([until]) => until > now).toSorted(([a], [b]) => b - a)
  }
}
