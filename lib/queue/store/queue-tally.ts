// Counts the jobs of one queue from the keys that are created and deleted. Nodes use it for their metrics.
import { isClaimKey, isDue, isReplacementKey, parseWaiting, pausedKey, sectionOf } from '../format/queue-keys.ts'
import type { QueueStats } from './job-listing.ts'

/** The counts of one queue. Its methods take keys without the prefix of the queue. */
export class QueueTally {
  keys = 0
  /** Jobs that are due up to this time count as waiting, in Unix milliseconds. */
  horizon: number
  #active = 0
  #dead = 0
  #replacements = 0
  #paused = 0
  readonly #waiting = new TimeHistogram()
  readonly #delayed = new TimeHistogram()

  constructor(horizon: number) {
    this.horizon = horizon
  }

  /** No delayed job is due before this time; Infinity if there is none. */
  get nextDue(): number {
    return this.#delayed.earliest
  }

  count(key: string, change: 1 | -1): void {
    this.keys += change
    const section = key.startsWith('due') ? sectionOf(key) : undefined
    if (section === 'scheduled' || section === 'ready' || section === 'timed' || key.startsWith('line/')) {
      const job = parseWaiting(key)
      if (isDue(job, this.horizon)) this.#waiting.add(job.time, change)
      else this.#delayed.add(job.time, change)
    } else if (isClaimKey(key)) this.#active += change
    else if (key.startsWith('dead/')) this.#dead += change
    else if (isReplacementKey(key)) this.#replacements += change
    else if (key === pausedKey) this.#paused += change
  }

  becameDue(key: string): void {
    const { time, isImmediate } = parseWaiting(key)
    if (isImmediate) return
    this.#delayed.add(time, -1)
    this.#waiting.add(time, 1)
  }

  stats(now: number): QueueStats {
    const { total: waiting, earliest } = this.#waiting
    const oldestWaitingMs = Math.max(0, now - earliest)
    return {
      waiting,
      delayed: this.#delayed.total + this.#replacements,
      active: this.#active,
      dead: this.#dead,
      oldestWaitingMs,
      paused: this.#paused > 0
    }
  }
}

const bucketMsMin = 100
const bucketsMax = 1_024

/** Counts times in buckets. To bound its memory, it widens the buckets when there are too many. */
class TimeHistogram {
  total = 0
  #bucketMs = bucketMsMin
  /** Null while it is empty, because an empty map would take more memory than the rest of a tally. */
  #buckets: Map<number, number> | null = null

  /** The earliest counted time, rounded down to the start of its bucket; Infinity if there is none. */
  get earliest(): number {
    return Math.min(...(this.#buckets?.keys() ?? [])) * this.#bucketMs
  }

  add(time: number, change: number): void {
    this.total += change
    let buckets = this.#buckets ?? new Map<number, number>()
    addTo(buckets, Math.floor(time / this.#bucketMs), change)
    if (buckets.size === 0) this.#bucketMs = bucketMsMin
    while (buckets.size > bucketsMax) {
      const narrow = buckets
      buckets = new Map()
      this.#bucketMs *= 2
      for (const [bucket, count] of narrow) addTo(buckets, Math.floor(bucket / 2), count)
    }
    this.#buckets = buckets.size === 0 ? null : buckets
  }
}

function addTo(buckets: Map<number, number>, bucket: number, change: number): void {
  const count = (buckets.get(bucket) ?? 0) + change
  if (count === 0) buckets.delete(bucket)
  else buckets.set(bucket, count)
}
