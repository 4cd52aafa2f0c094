// The jobs that a worker leaves to other workers for a while, because it has failed at them or cannot decode them.
//
// The time is limited, since the others may be busy for long. It grows with the failures of the worker in a row, so a
// healthy worker soon retries its own job, and a broken one leaves the retries to the others for minutes.
import { attemptName, type Waiting } from './queue-keys.ts'

const patienceMsMin = 2000
const patienceMsMax = 300_000
/** Beyond this, the oldest entry is forgotten. */
const entriesMax = 10_000

interface Left {
  /** Unix milliseconds. */
  readonly until: number
  isAnnounced: boolean
}

/** What one worker does not claim yet. It is only advice: without it, jobs would run earlier and nothing else. */
export class LeftJobs {
  /** Called when the next idle worker should look at the queue instead of this one. */
  onLeave: () => void = () => {}
  readonly #left = new Map<string, Left>()
  #failuresInRow = 0

  succeeded(): void {
    this.#failuresInRow = 0
  }

  /** Leaves the next attempt at a job to others. @param now - Unix milliseconds. */
  leaveAfterFailure(job: Waiting, now: number): void {
    const patienceMs = Math.min(patienceMsMin * 2 ** this.#failuresInRow++, patienceMsMax)
    this.leave(job, Math.max(job.time, now) + patienceMs)
    this.onLeave()
  }

  leave(job: Waiting, until: number): void {
    if (this.#left.size === entriesMax) this.#left.delete(this.#left.keys().next().value!)
    this.#left.set(attemptName(job), { until, isAnnounced: this.#left.get(attemptName(job))?.isAnnounced ?? false })
  }

  /** @param now - Unix milliseconds. */
  has(job: Waiting, now: number): boolean {
    return this.#left.size > 0 && (this.#left.get(attemptName(job))?.until ?? 0) > now
  }

  /** True the first time for each job, so that workers which all leave it do not wake each other forever. */
  announce(job: Waiting): boolean {
    const left = this.#left.get(attemptName(job))
    if (left === undefined || left.isAnnounced) return false
    left.isAnnounced = true
    return true
  }

  clear(): void {
    this.#left.clear()
  }
}
