// Decides and stores what becomes of a job whose attempt has ended without a completion.

import { hasCode, StrettoError } from '../../base/errors/errors.ts'
import { describeFailure, isPassingFault, withShortError } from '../format/error-text.ts'
import { completingMove, deadIdOf, dyingMove, type Move, waitingMove } from '../format/job-moves.ts'
import { decodeTerms, emptyValue, infoOf, isMalformed, type JobRecord } from '../format/job-record.ts'
import { limitsKey, parseClaimKey, parseWaiting } from '../format/queue-keys.ts'
import { tryNextRunTime } from '../format/schedule-times.ts'
import type { JobClaim } from '../store/job-table.ts'
import { releaseClaim, StagedJobs } from '../store/staged-jobs.ts'
import { registeredWorkers, stemOf } from './registration.ts'
import { pauseMs, type WorkerContext } from './worker-context.ts'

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

/** The way in which an outcome is stored. Each needs less room than the one before. */
type Form = 'whole' | 'short error' | 'no dead run'

/** If more workers than this cannot decode a job, the attempt fails without waiting for the remaining workers. */
const refusalsMax = 64

/** Decides whether the job is retried, and when. `worker` is the name of the worker that makes the decision. */
export async function decideRelease(
  context: WorkerContext,
  claim: JobClaim,
  outcome: AttemptOutcome,
  worker: string
): Promise<Release> {
  const { record } = claim
  if (isMalformed(record)) return { record, next: 'dead' }
  if (outcome.kind === 'handed back') return { record, next: 'in place' }
  if (outcome.kind === 'postponed')
    return { record: { ...record, losses: undefined, lostBy: undefined }, next: outcome.time }
  const workers = await registeredWorkers(context.jobs)
  if (outcome.kind === 'lost') return afterFailure(context, claim, outcome.error, lostWorkersOf(claim, workers))
  const others = workers.filter(name => name !== worker)
  if (outcome.kind === 'undecodable') {
    const refusers = others.filter(name => record.refusedBy?.includes(name))
    if (refusers.length < Math.min(others.length, refusalsMax))
      return { record: { ...record, refusedBy: [...refusers, worker].join(' ') }, next: 'in place', isLeft: true }
    context.reportAttempt(claim, outcome.error)
  }
  return { ...afterFailure(context, claim, outcome.error, null), isLeft: others.length > 0 }
}

/**
 * Returns the job to the queue, or makes it dead. Returns false if the claim had already ended.
 *
 * A full quota must not keep a job active for the sake of a long error, nor stop a schedule for the sake of a dead run.
 * So what it refuses is tried again in a form that needs less room.
 */
export async function storeRelease(context: WorkerContext, claim: JobClaim, release: Release): Promise<boolean> {
  const { record, next } = release
  const store = (form: Form): Promise<boolean> =>
    next === 'dead' ? bury(context, claim, record, form) : requeue(context, claim, release, form)
  try {
    return await unlessRefused(store('whole'), () => store('short error'))
  } catch (cause) {
    if (!hasCode(cause, 'QUOTA_EXCEEDED') || next !== 'dead' || spareMsOf(record, context.jobs.now()) > 0) throw cause
    const goOn = (job: JobRecord): Move => completingMove(claim.id, job, context.jobs.stamp())
    const hasEnded = await unlessRefused(store('no dead run'), () => releaseClaim(context.jobs, claim, goOn))
    const text = 'the failed run is not kept as a dead job, because the quota is full and the next run is due'
    if (hasEnded) context.reportAttempt(claim, new StrettoError('QUOTA_EXCEEDED', text, { cause }))
    return hasEnded
  }
}

async function unlessRefused(commit: Promise<boolean>, otherwise: () => Promise<boolean>): Promise<boolean> {
  try {
    return await commit
  } catch (error) {
    if (!hasCode(error, 'QUOTA_EXCEEDED')) throw error
    return await otherwise()
  }
}

/** How long the run of a schedule can still wait without the next one being missed. Infinite for other jobs. */
export function spareMsOf(record: JobRecord, now: number): number {
  return record.everyMs ? (tryNextRunTime(record, record.plannedAt!) ?? now) - now - 2 * pauseMs : Infinity
}

function inForm(record: JobRecord, form: Form): JobRecord {
  return form === 'whole' ? record : withShortError(record)
}

/**
 * Returns the workers that this job may have crashed, including the one that it has just lost. A worker that has
 * registered again is omitted, because it was only paused or cut off. Each worker appears once, even if it has lost the
 * job several times, because a process can crash only once.
 */
function lostWorkersOf({ key, record }: JobClaim, registered: readonly string[]): string[] {
  const earlier = record.losses ? (record.lostBy?.split(' ') ?? ['unknown']) : []
  const living = new Set(['', ...registered.map(stemOf)])
  return [...new Set([...earlier, stemOf(parseClaimKey(key).worker)])].filter(stem => !living.has(stem))
}

/** @param lostBy - Null unless this attempt has lost its worker. */
function afterFailure(
  context: WorkerContext,
  claim: JobClaim,
  error: unknown,
  lostBy: readonly string[] | null
): Release {
  const failures = claim.record.failures + 1
  // The job is a suspect even if its worker has come back, because it may have blocked that worker.
  const losses = lostBy === null ? 0 : Math.max(1, lostBy.length)
  const failure = {
    failures,
    ...describeFailure(error),
    losses: losses || undefined,
    lostBy: lostBy?.join(' '),
    refusedBy: undefined
  }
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

async function requeue(
  { jobs, left }: WorkerContext,
  claim: JobClaim,
  { record, next, isLeft }: Release,
  form: Form
): Promise<boolean> {
  const settings = claim.group === undefined ? null : await jobs.store.get(limitsKey(claim.group))
  const isOrdered = (decodeTerms(settings?.value ?? emptyValue).concurrency ?? record.concurrency) === 1
  const stamp = jobs.stamp()
  const time = typeof next === 'number' && next > stamp.time ? next : null
  const rank = next === 'in place' ? { ...stamp, time: record.time } : stamp
  // A schedule that was removed during this attempt gets no further one.
  const moveOf = (job: JobRecord): Move =>
    job.isLast === true
      ? completingMove(claim.id, job, stamp)
      : waitingMove(claim.id, inForm(job, form), rank, time, isOrdered && job.group === claim.group)
  if (isLeft === true)
    left.leaveAfterFailure(parseWaiting(moveOf(record).writes[0]!.key), stamp.time, next !== 'in place')
  return await releaseClaim(jobs, { ...claim, record }, moveOf)
}

/** Makes a job dead, together with the writes of `onDead`. */
async function bury(context: WorkerContext, claim: JobClaim, record: JobRecord, form: Form): Promise<boolean> {
  const { jobs, settings } = context
  const { onDead, ttlMs } = settings
  const moveOf = (dead: JobRecord): Move =>
    form === 'no dead run'
      ? completingMove(claim.id, dead, jobs.stamp())
      : dyingMove(claim.id, inForm(dead, form), jobs.stamp(), claim.token)
  if (onDead === undefined) return await releaseClaim(jobs, { ...claim, record }, moveOf)
  const job = infoOf(deadIdOf(claim.id, record, claim.token), { ...record, time: jobs.now() }, 'dead', context.decode)
  // A function that hangs must not keep the job active forever.
  const run = ({ forHandler }: StagedJobs, isReplaced: boolean): Promise<unknown> =>
    new Promise((resolve, reject) => {
      if (isReplaced) return resolve(undefined)
      const cancel = jobs.env.after(ttlMs, () => reject(new Error(`it took longer than ${ttlMs} ms`)))
      void (async () => await onDead(forHandler, job))().then(resolve, reject).finally(cancel)
    })
  try {
    await StagedJobs.endClaimWith(jobs, { ...claim, record }, moveOf, run, {})
    return true
  } catch (fault) {
    // The cluster is at fault, and not the function: the caller tries again.
    if (isPassingFault(fault)) throw fault
    const hasDied = await releaseClaim(jobs, { ...claim, record: withFault(record, 'onDead', fault) }, moveOf)
    if (hasDied) context.reportAttempt(claim, fault)
    return hasDied
  }
}

function withFault(record: JobRecord, option: string, fault: unknown): JobRecord {
  return { ...record, error: `${record.error}; then ${option} failed: ${describeFailure(fault).error}` }
}
