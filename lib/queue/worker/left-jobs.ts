// The jobs that a worker leaves to other workers for a while, because it has failed at them or cannot decode them.
//
// The time is limited, since the others may be busy for long. It grows with the failures of the worker in a row, so a
// healthy worker soon retries its own job, and a broken one leaves the retries to the others for minutes. A success
// shows that the worker has recovered, and ends the longer waits.
import { doubledPauseMs } from '../../base/backoff.ts'
import { attemptName, type Waiting } from '../format/queue-keys.ts'

const patienceMsMin = 2000
const patienceMsMax = 300_000
/** Beyond this, the oldest entry is forgotten. */
const entriesMax = 10_000

interface Left {
  /** Unix milliseconds. */
  readonly until: number
  /** A later time that applies instead of `until`, as long as the worker has completed no job since the failure. */
  readonly whileFailing?: { readonly until: number; readonly successes: number } | undefined
  isAnnounced: boolean
}

/**
 * The jobs that one worker does not claim yet. Forgetting an entry is safe: the worker only retries that job sooner.
 */
export class LeftJobs {
  /** Called when the next idle worker should look at the queue instead of this one. */
  onLeave: () => void = () => {}
  readonly #left = new Map<string, Left>()
  /** The names of those entries that are tickets. */
  readonly #tickets = new Set<string>()
  #failuresInRow = 0
  #successes = 0

  succeeded(): void {
    this.#successes++
    this.#failuresInRow = 0
  }

  /**
   * Leaves the next attempt at a job to others.
   *
   * @param now - Unix milliseconds.
   * @param mayRecover - Whether a success with another job shortens the wait. It is false if the worker cannot decode
   * this job, because it would fail at that again.
   */
  leaveAfterFailure(job: Waiting, now: number, mayRecover: boolean): void {
    const patienceMs = doubledPauseMs(this.#failuresInRow++, patienceMsMin, patienceMsMax)
    const from = Math.max(job.time, now)
    if (!mayRecover) this.leave(job, from + patienceMs)
    else this.leave(job, from + patienceMsMin, { until: from + patienceMs, successes: this.#successes })
    this.onLeave()
  }

  leave(job: Waiting, until: number, whileFailing?: Left['whileFailing']): void {
    if (this.#left.size === entriesMax) this.#forget(this.#left.keys().next().value!)
    const isAnnounced = this.#left.get(attemptName(job))?.isAnnounced ?? false
    this.#left.set(attemptName(job), { until, whileFailing, isAnnounced })
  }

  /** Ignores the tickets of groups for a while, because the worker leaves the next jobs of these groups to others. */
  leaveTickets(tickets: readonly Waiting[], until: number): void {
    for (const ticket of tickets) {
      this.leave(ticket, until)
      this.#tickets.add(attemptName(ticket))
    }
  }

  /** Call it when the worker may be able to start a job that it has left in a group. */
  forgetTickets(): void {
    for (const name of this.#tickets) this.#forget(name)
  }

  /** @param now - Unix milliseconds. */
  has(job: Waiting, now: number): boolean {
    // Every entry that the worker reads comes here, and its name takes long to build.
    const left = this.#left.size === 0 ? undefined : this.#left.get(attemptName(job))
    if (left === undefined) return false
    return (left.whileFailing?.successes === this.#successes ? left.whileFailing : left).until > now
  }

  /**
   * Wakes another worker for due jobs that this one leaves. It does so only once for each job, because workers that all
   * leave the job would otherwise wake each other forever.
   */
  announce(jobs: readonly Waiting[]): void {
    const unannounced = jobs.flatMap(job => this.#left.get(attemptName(job)) ?? []).filter(left => !left.isAnnounced)
    for (const left of unannounced) left.isAnnounced = true
    if (unannounced.length > 0) this.onLeave()
  }

  clear(): void {
    for (const name of this.#left.keys()) this.#forget(name)
  }

  #forget(name: string): void {
    this.#left.delete(name)
    this.#tickets.delete(name)
  }
}
