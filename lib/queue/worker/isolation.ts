// Decides when a worker runs a suspect: a job that has lost its worker, and may have crashed it.
//
// A worker claims a suspect only when its other jobs have ended, and claims nothing else while the suspect runs. So if
// the suspect crashes this worker too, it harms no other job. But a lost worker can leave many suspects, and running
// them one by one would hold up the queue. After each suspect, the worker therefore runs ordinary jobs for as long as
// it has spent on that suspect. If there is no ordinary job, the next suspect starts immediately.
import type { Candidate } from '../store/job-table.ts'

/** All times are those of the worker's monotonic clock. `since` is when it stopped taking ordinary jobs. */
export type Isolation =
  /** The worker runs ordinary jobs, and passes over suspects before `until`. */
  | { readonly name: 'ordinary'; readonly until: number }
  /** A suspect is the next job, and waits until the other jobs of the worker have ended. */
  | { readonly name: 'draining'; readonly since: number }
  /** A suspect is being claimed, or runs. */
  | { readonly name: 'alone'; readonly since: number }

export const noIsolation: Isolation = { name: 'ordinary', until: 0 }

/** A suspect waits at most so long for the other jobs of the worker, which may never end. Nothing starts meanwhile. */
const drainMsMax = 5_000
/** The minimum time for ordinary jobs between two suspects. It is long enough to claim one round of them. */
const ordinaryMsMin = 250

export function isSuspect({ terms }: Candidate): boolean {
  return Boolean(terms.losses)
}

export function isOrdinaryTime(isolation: Isolation, now: number): boolean {
  return isolation.name === 'ordinary' && now < isolation.until
}

/** A suspect is the next job. It may be claimed if the result is `alone`. */
export function beforeSuspect(isolation: Isolation, hasOtherJobs: boolean, ttlMs: number, now: number): Isolation {
  const since = isolation.name === 'ordinary' ? now : isolation.since
  return { name: hasOtherJobs && now - since < Math.min(ttlMs, drainMsMax) ? 'draining' : 'alone', since }
}

/** The next jobs are ordinary ones, for example because another worker has taken the suspect. */
export function beforeOrdinaryJobs(isolation: Isolation): Isolation {
  return isolation.name === 'ordinary' ? isolation : noIsolation
}

/** @param hasRun - False if another worker was faster. The next suspect then need not wait for the other jobs again. */
export function afterSuspect(since: number, hasRun: boolean, now: number): Isolation {
  return hasRun ? { name: 'ordinary', until: now + Math.max(ordinaryMsMin, now - since) } : { name: 'draining', since }
}
