// Decides when a worker runs a suspect: a job that has lost its worker, and may have crashed it.
//
// A worker claims a suspect only when its other jobs have ended, and claims nothing else while the suspect runs. So if
// the suspect crashes this worker too, it harms no other job. But a lost worker can leave many suspects, and running
// them one by one would hold up the queue. After each suspect, the worker therefore runs ordinary jobs for as long as
// it has spent on that suspect. If there is no ordinary job, the next suspect starts immediately.
//
// The workers of one client share a process, so a suspect also waits while one of another queue runs.
//
// Invariant: each of these waits has a limit, because the running job may itself await the one that waits. The limits
// are short after one loss, which a job has usually not caused, and long after several, when the next may be its death.
import type { Candidate } from '../store/job-table.ts'

/** The part of a `WorkerMoment` on which these decisions depend. */
interface IsolationMoment {
  readonly now: number
  readonly time: number
  readonly ttlMs: number
  readonly isolatedUntil: number
  readonly slots: { readonly isEmpty: boolean }
}

/** All times are those of the worker's monotonic clock. `since` is when it stopped taking ordinary jobs. */
export type Isolation =
  /** The worker runs ordinary jobs, and passes over suspects before `until`. */
  | { readonly name: 'ordinary'; readonly until: number }
  /** A suspect is the next job, and waits until the other jobs of the worker have ended. */
  | { readonly name: 'draining'; readonly since: number }
  /** A suspect is being claimed, or runs. From `until` on, it counts as an ordinary job. */
  | { readonly name: 'alone'; readonly since: number; readonly until: number }

export const noIsolation: Isolation = { name: 'ordinary', until: 0 }

/** A suspect waits at most so long for the other jobs of the worker, which may never end. Nothing starts meanwhile. */
const drainMsMax = 5_000
/** The minimum time for ordinary jobs between two suspects. It is long enough to claim one round of them. */
const ordinaryMsMin = 250

/** How long a suspect waits for those of other queues, and how long it runs alone. */
function limitsOf({ terms }: Candidate, ttlMs: number): { readonly waitMs: number; readonly aloneMs: number } {
  return terms.losses === 1 ? { waitMs: 10_000, aloneMs: 5 * ttlMs } : { waitMs: 10 * ttlMs, aloneMs: 100 * ttlMs }
}

export function isSuspect({ terms }: Candidate): boolean {
  return Boolean(terms.losses)
}

export function isOrdinaryTime(isolation: Isolation, now: number): boolean {
  return isolation.name === 'ordinary' && now < isolation.until
}

/** The wait counts from the time at which the suspect became due, so a series of other suspects cannot extend it. */
export function waitsForOtherQueue(suspect: Candidate, { isolatedUntil, now, time, ttlMs }: IsolationMoment): boolean {
  return now < isolatedUntil && time < suspect.time + limitsOf(suspect, ttlMs).waitMs
}

/** A suspect is the next job. It may be claimed if the result is `alone`. */
export function beforeSuspect(
  isolation: Isolation,
  suspect: Candidate,
  { slots, ttlMs, now }: IsolationMoment
): Isolation {
  const since = isolation.name === 'ordinary' ? now : isolation.since
  if (!slots.isEmpty && now - since < Math.min(ttlMs, drainMsMax)) return { name: 'draining', since }
  return { name: 'alone', since, until: now + limitsOf(suspect, ttlMs).aloneMs }
}

/** The next jobs are ordinary ones, for example because another worker has taken the suspect. */
export function beforeOrdinaryJobs(isolation: Isolation): Isolation {
  return isolation.name === 'ordinary' ? isolation : noIsolation
}

/** @param hasRun - False if another worker was faster. The next suspect then need not wait for the other jobs again. */
export function afterSuspect(since: number, hasRun: boolean, now: number): Isolation {
  return hasRun ? { name: 'ordinary', until: now + Math.max(ordinaryMsMin, now - since) } : { name: 'draining', since }
}
