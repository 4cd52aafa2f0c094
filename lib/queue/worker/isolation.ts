// Decides when a worker runs a suspect: a job that has lost its worker, and may have crashed it.
//
// A worker claims a suspect only when its other jobs have ended, and claims nothing else while the suspect runs. So if
// the suspect crashes this worker too, it harms no other job. But a lost worker can leave many suspects, and running
// them one by one would hold up the queue. After each suspect, the worker therefore runs ordinary jobs for as long as
// it has spent on that suspect. If there is no ordinary job, the next suspect starts immediately.
import type { SessionClient } from '../../client/session-client.ts'
import type { Candidate } from '../store/job-table.ts'
import type { WorkerContext } from './worker-context.ts'

/** A suspect waits at most so long for the other jobs of the worker, which may never end. Nothing starts meanwhile. */
const drainMsMax = 5_000
/** The minimum time for ordinary jobs between two suspects. It is long enough to claim one round of them. */
const ordinaryMsMin = 250
/**
 * The clients that are running a suspect. Their workers for other queues must not start a second one, because a crash
 * would then count against both.
 */
const clientsWithSuspect = new WeakSet<SessionClient>()

export function isSuspect({ terms }: Candidate): boolean {
  return Boolean(terms.losses)
}

/** The suspects of one worker. All times are those of its monotonic clock. */
export class Isolation {
  isRunning = false
  readonly #context: WorkerContext
  /** When the worker stopped taking ordinary jobs to make way for a suspect; null while it takes them. */
  #since: number | null = null
  #ordinaryUntil = 0

  constructor(context: WorkerContext) {
    this.#context = context
  }

  get isDraining(): boolean {
    return this.#since !== null
  }

  /** Whether the worker passes over suspects now. */
  get defersSuspects(): boolean {
    const { env, session } = this.#context.jobs
    return clientsWithSuspect.has(session) || env.now() < this.#ordinaryUntil
  }

  /** Call it when a suspect is the next job. True if it must still wait for the other jobs of the worker. */
  mustDrain(isIdle: boolean): boolean {
    const { jobs, settings } = this.#context
    this.#since ??= jobs.env.now()
    return !isIdle && jobs.env.now() - this.#since < Math.min(settings.ttlMs, drainMsMax)
  }

  /** Call it when the next jobs are ordinary ones, for example because another worker has taken the suspect. */
  stopDraining(): void {
    this.#since = null
  }

  begin(): void {
    this.isRunning = true
    clientsWithSuspect.add(this.#context.jobs.session)
  }

  /** @param hasRun - False if another worker was faster. */
  end(hasRun: boolean): void {
    const { env, session } = this.#context.jobs
    this.isRunning = false
    clientsWithSuspect.delete(session)
    if (!hasRun) return
    this.#ordinaryUntil = env.now() + Math.max(ordinaryMsMin, env.now() - (this.#since ?? env.now()))
    this.#since = null
  }

  /** Ends the time that is reserved for ordinary jobs, because there are none. Returns whether any of it was left. */
  endOrdinaryTime(): boolean {
    const wasOrdinary = this.#context.jobs.env.now() < this.#ordinaryUntil
    this.#ordinaryUntil = 0
    return wasOrdinary
  }
}
