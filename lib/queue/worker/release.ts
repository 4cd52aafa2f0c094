// Decides and stores what becomes of a job whose attempt has ended without a completion.
import { StrettoError } from '../../base/errors.ts'
import { describeFailure, hasCode } from '../format/error-text.ts'
import { deadIdOf, dyingMove, type Move, waitingMove } from '../format/job-moves.ts'
import { infoOf, isMalformed, type JobRecord } from '../format/job-record.ts'
import { parseWaiting } from '../format/queue-keys.ts'
import type { JobClaim } from '../store/job-table.ts'
import { StagedJobs } from '../store/staged-jobs.ts'
import { registeredWorkers } from './registration.ts'
import type { WorkerContext } from './worker-context.ts'

/** How an attempt has ended. Only `failed` and `lost` always count as failures. */
export type AttemptOutcome =
  | { readonly kind: 'failed' | 'lost' | 'undecodable'; readonly error: unknown }
  | { readonly kind: 'postponed'; readonly time: number }
  | { readonly kind: 'handed back' }

export interface Release {
  readonly record: JobRecord
  /** When the job is due, in Unix milliseconds. With `in place` it keeps its rank. */
  readonly next: number | 'in place' | 'dead'
  /** The worker leaves the job to others. */
  readonly isLeft?: boolean
}

/** Beyond this many workers that cannot decode a job, it costs an attempt. */
const refusalsMax = 64

/** Reads the other workers if the outcome depends on them. `worker` is the name of this one. */
export async function decideRelease(
  context: WorkerContext,
  claim: JobClaim,
  outcome: AttemptOutcome,
  worker: string
): Promise<Release> {
  const { record } = claim
  if (isMalformed(record)) return { record, next: 'dead' }
  if (outcome.kind === 'handed back') return { record, next: 'in place' }
  if (outcome.kind === 'postponed') return { record: { ...record, losses: undefined }, next: outcome.time }
  if (outcome.kind === 'lost') return afterFailure(context, claim, outcome.error, (record.losses ?? 0) + 1)
  const others = (await registeredWorkers(context.jobs)).filter(name => name !== worker)
  if (outcome.kind === 'undecodable') {
    const refusers = others.filter(name => record.refusedBy?.includes(name))
    if (refusers.length < Math.min(others.length, refusalsMax))
      return { record: { ...record, refusedBy: [...refusers, worker].join(' ') }, next: 'in place', isLeft: true }
    context.reportAttempt(claim, outcome.error)
  }
  return { ...afterFailure(context, claim, outcome.error, 0), isLeft: others.length > 0 }
}

/** False if the claim has ended before. */
export async function storeRelease(context: WorkerContext, claim: JobClaim, release: Release): Promise<boolean> {
  try {
    return await (release.next === 'dead' ? bury(context, claim, release.record) : requeue(context, claim, release))
  } catch (error) {
    if (!hasCode(error, 'QUOTA_EXCEEDED')) throw error
    // A full queue must drain, so the record gives up all that has made it grow.
    const { losses, refusedBy } = claim.record
    const record = { ...release.record, error: '', stack: undefined, losses, refusedBy }
    return await (release.next === 'dead'
      ? bury(context, claim, record)
      : requeue(context, claim, { ...release, record }))
  }
}

function afterFailure(context: WorkerContext, claim: JobClaim, error: unknown, losses: number): Release {
  const failures = claim.record.failures + 1
  const failure = { failures, ...describeFailure(error), losses: losses || undefined, refusedBy: undefined }
  const record = { ...claim.record, ...failure }
  try {
    const delayMs = context.settings.retryDelayMs(failures, losses, error)
    return { record, next: delayMs === null ? 'dead' : context.jobs.now() + delayMs }
  } catch (fault) {
    // A dead job is kept, and can be retried once the function is corrected.
    context.reportAttempt(claim, fault)
    return { record: withFault(record, 'backoff', fault), next: 'dead' }
  }
}

function requeue({ jobs, left }: WorkerContext, claim: JobClaim, { record, next, isLeft }: Release): Promise<boolean> {
  const stamp = jobs.stamp()
  const time = typeof next === 'number' && next > stamp.time ? next : null
  const rank = next === 'in place' ? { ...stamp, time: parseWaiting(record.position).time } : stamp
  const move = waitingMove(claim.id, record, rank, time, true)
  if (isLeft === true) left.leaveAfterFailure(parseWaiting(move.writes[0]!.key), stamp.time, next !== 'in place')
  return jobs.endClaim(claim, move)
}

/** Makes a job dead, together with the writes of `onDead`. */
async function bury(context: WorkerContext, claim: JobClaim, record: JobRecord): Promise<boolean> {
  const { jobs, settings } = context
  const { onDead, ttlMs } = settings
  const moveOf = (dead: JobRecord): Move => dyingMove(claim.id, dead, jobs.stamp(), claim.token)
  if (onDead === undefined) return await jobs.endClaim(claim, moveOf(record))
  const job = infoOf(deadIdOf(claim.id, record, claim.token), { ...record, time: jobs.now() }, 'dead', context.decode)
  // A function that hangs must not keep the job active forever.
  const run = ({ forHandler }: StagedJobs): Promise<unknown> =>
    new Promise((resolve, reject) => {
      const cancel = jobs.env.after(ttlMs, () => reject(new Error(`it took longer than ${ttlMs} ms`)))
      void (async () => await onDead(forHandler, job))().then(resolve, reject).finally(cancel)
    })
  try {
    await StagedJobs.endClaim(jobs, claim, moveOf(record), run, {})
    return true
  } catch (fault) {
    // The cluster is at fault, and not the function: the caller tries again.
    if (
      fault instanceof StrettoError &&
      !hasCode(
        fault,
        'BAD_REQUEST',
        'TOO_LARGE',
        'FENCED',
        'QUOTA_EXCEEDED',
        'PERMISSION_DENIED',
        'LEASE_NOT_FOUND',
        'CONDITION_FAILED'
      )
    )
      throw fault
    const hasDied = await jobs.endClaim(claim, moveOf(withFault(record, 'onDead', fault)))
    if (hasDied) context.reportAttempt(claim, fault)
    return hasDied
  }
}

function withFault(record: JobRecord, option: string, fault: unknown): JobRecord {
  // An empty error has made room within a quota.
  if (record.error === '') return record
  return { ...record, error: `${record.error}; then ${option} failed: ${describeFailure(fault).error}` }
}
