// Decides what becomes of a selected transaction.
//
// The rule: afterwards the keys are as if the writes of the chosen transactions had never been made, or the output
// names each difference and the exit code is 1. The command never guesses what a number means.
//
// `decideUndo` applies it to one transaction after the other, newest first:
// - A key gets its earlier entry if no later write to it stays. Otherwise the whole transaction is kept. It then stays
//   the newest write of its keys, and so keeps the older transactions that share one with it.
// - An integer may be a counter of ids, which `counter-rule.ts` protects. Only the operator can say what it is:
//   `--leave` excludes a key from the undo, and `--subtract` takes a change out from below later ones.
// - A job is as it was before, unless its id has been claimed or changed since. Such a job is named, and keeps no
//   transaction. Otherwise nothing that has sent a mail could be taken back.
import type { JobTimeline } from './job-timeline.ts'
import type { FollowedWrite } from './key-timeline.ts'
import { isSafeTotal } from './numbers.ts'
import type { SelectedJob, SelectedTransaction, SelectedWrite } from './selected-transaction.ts'
import { TotalTimeline } from './total-timeline.ts'
import { TransactionSpace } from './transaction-space.ts'
import { mayAdvanceCounter, type UndoBatch, type UndoneWrites } from './undo-batch.ts'

/** Only the cluster knows what its indexes and quotas accept, so a run learns that from refused commits. */
export interface ClusterRefusal {
  readonly reason: 'index' | 'quota' | 'tooLarge'
  /** The words of the cluster. */
  readonly refusal: string
}

interface Obstacle {
  readonly reason:
    | 'conflict'
    | 'notSubtractable'
    | 'counterInUse'
    | 'counterSetBack'
    | 'unknownTtl'
    | ClusterRefusal['reason']
  /** A key to which the reason applies, with one character for each byte. */
  readonly key: string
  /** The revision of the write that is in the way. */
  readonly changedAt?: number
  /** True if the key holds a number, so that `--subtract` or `--leave` would remove this obstacle. */
  readonly isNumber?: boolean
  readonly refusal?: string
}

/** A selected transaction that is not taken back. */
export interface KeptTransaction extends Obstacle {
  readonly revision: number
  /** True if an earlier page or run has taken back some of its keys. */
  readonly isPartial: boolean
}

/** A job that stays as it is, although its transaction is not kept. */
export interface UntouchedJob {
  /** The key of its record. */
  readonly key: string
  /**
   * - `ran`: a worker has started it.
   * - `removed`: a later write has removed it, as it would have without the transaction.
   * - `changed`: a later write has added or changed a job with its id.
   * - `schedule`: it is a schedule that has run since, or that was declared without any other write.
   * - `incomplete`: the transaction has changed only some of its keys.
   * - `displaced`: its attempt has ended without a completion, and the replacement has prevented its retry.
   * - `forgotten`: it was completed, and its id is no longer remembered.
   */
  readonly reason: 'ran' | 'removed' | 'changed' | 'schedule' | 'incomplete' | 'displaced' | 'forgotten'
}

export interface TakenBack extends UndoneWrites {
  /**
   * After a `page`, more writes of the same transaction remain. The last three kinds write nothing: a transaction is
   * `left` if `--leave` names all its keys, and `internal` if it has changed only locks and queues in ways that stay.
   */
  readonly kind: 'undone' | 'page' | 'alreadyUndone' | 'left' | 'internal'
  readonly left: readonly SelectedWrite[]
  readonly untouchedJobs: readonly UntouchedJob[]
}

export type UndoDecision = TakenBack | { readonly kind: 'kept'; readonly kept: KeptTransaction }

export interface DecisionTerms {
  /** Allows taking back a part of a transaction that is too large. */
  readonly isPaged: boolean
  /** False if the operator has asked for this integer to go back, whatever may use it. */
  readonly protectsCounter: (key: string) => boolean
  /** Why the cluster has refused the undo of this transaction. */
  readonly refused?: ClusterRefusal
  /** How many of its keys and jobs to try, after the cluster has found more of them too large. */
  readonly writesMax?: number
}

/** Decides the next older transaction, given what the batch already takes back. */
export function decideUndo(transaction: SelectedTransaction, batch: UndoBatch, terms: DecisionTerms): UndoDecision {
  const inEffect = transaction.writes.filter(({ write }) => write.isInEffect)
  const left = inEffect.filter(({ treatment }) => treatment === 'leave')
  const writes = inEffect.filter(({ treatment }) => treatment !== 'leave')
  const restored = writes.filter(({ timeline, write }) => batch.newestOf(timeline) === write)
  const subtracted = writes.filter(({ timeline, write }) => batch.newestOf(timeline) !== write)
  const { jobs, untouchedJobs } = sortJobs(transaction, batch)
  const undone = { restored, subtracted, jobs }
  const isPartial = [...transaction.writes, ...transaction.jobs].some(({ write }) => !write.isInEffect)

  const key = (writes[0] ?? jobs[0])?.timeline.key
  if (key === undefined) {
    const kind = isPartial ? 'alreadyUndone' : left.length > 0 ? 'left' : 'internal'
    return { kind, ...undone, left, untouchedJobs }
  }
  const page = firstPageOf(undone, terms)
  const obstacle: Obstacle | undefined =
    findConflict(subtracted, batch) ??
    findCounter(transaction, undone, batch, terms) ??
    findUnknownTtl(restored, batch) ??
    (terms.refused && { ...terms.refused, key }) ??
    (page === null || terms.isPaged ? undefined : { reason: 'tooLarge', key })
  if (obstacle !== undefined) return { kind: 'kept', kept: { revision: transaction.revision, ...obstacle, isPartial } }
  return { kind: page === null ? 'undone' : 'page', ...(page ?? undone), left, untouchedJobs }
}

/** Whether the job makes the result differ from the rule. One that has run is the rule's only exception. */
export function isDifference({ reason }: UntouchedJob): boolean {
  return reason !== 'ran' && reason !== 'removed'
}

function sortJobs(transaction: SelectedTransaction, batch: UndoBatch): Pick<TakenBack, 'jobs' | 'untouchedJobs'> {
  const jobs: SelectedJob[] = []
  const untouchedJobs: UntouchedJob[] = transaction.ranJobs.map(key => ({ key, reason: 'ran' }))
  for (const job of transaction.jobs.filter(({ write }) => write.isInEffect)) {
    const reason = whyJobStays(job, transaction, batch)
    if (reason === null) jobs.push(job)
    else untouchedJobs.push({ key: job.timeline.key, reason })
  }
  for (const job of transaction.jobs)
    if (hasDisplacedJob(job, batch)) untouchedJobs.push({ key: job.timeline.key, reason: 'displaced' })
  for (const id of transaction.freedIds)
    if (hasForgottenId(id, batch)) untouchedJobs.push({ key: id.timeline.key, reason: 'forgotten' })
  return { jobs, untouchedJobs }
}

/**
 * Such an id is not restored, because the history does not show for how long it was to be remembered. It remains a
 * difference until a later write that stays takes the id or removes it anyway.
 */
function hasForgottenId({ timeline, write }: FollowedWrite<JobTimeline>, batch: UndoBatch): boolean {
  const hasJobReturned = !write.isInEffect && timeline.location !== null
  if (hasJobReturned) return false
  return timeline.forgetting.has(write.revision) && (batch.newestOf(timeline)?.revision ?? 0) <= write.revision
}

/**
 * Such a job cannot return, because only its worker knew whether and when to retry it. It remains a difference if the
 * replacement has run. If that is taken back, it remains one until the application adds a job with its id.
 */
function hasDisplacedJob({ timeline, write, before }: SelectedJob, batch: UndoBatch): boolean {
  if (before !== null || !timeline.displacing.has(write.revision)) return false
  const newest = batch.newestOf(timeline)?.revision ?? 0
  return newest <= write.revision || (write.isInEffect && timeline.claimedAt > write.revision)
}

function whyJobStays(
  { timeline, write, before, after, isWhole }: SelectedJob,
  { writes, isUndo }: SelectedTransaction,
  batch: UndoBatch
): UntouchedJob['reason'] | null {
  if (!isWhole) return 'incomplete'
  const newest = batch.newestOf(timeline)
  if (newest === write) {
    // A program declares its schedules at each start. That writes nothing if they exist, but it relies on them.
    const isDeclaration = before === null && after === 'schedule' && writes.length === 0 && !isUndo
    return isDeclaration ? 'schedule' : null
  }
  const isRemoved = newest !== null && timeline.removals.has(newest.revision)
  if (timeline.claimedAt > write.revision) return after === 'schedule' && !isRemoved ? 'schedule' : 'ran'
  return isRemoved ? 'removed' : 'changed'
}

/** Checks the writes on which later ones lie. It names a number last, so that the advice about numbers is of use. */
function findConflict(writes: readonly SelectedWrite[], batch: UndoBatch): Obstacle | undefined {
  const conflicts = writes.flatMap(write => conflictOf(write, batch) ?? [])
  return conflicts.find(({ isNumber }) => isNumber !== true) ?? conflicts[0]
}

function conflictOf({ timeline, write, difference }: SelectedWrite, batch: UndoBatch): Obstacle | null {
  const { key } = timeline
  const changedAt = batch.newestOf(timeline)?.revision ?? timeline.changedAt
  if (!(timeline instanceof TotalTimeline)) return { reason: 'conflict', key, changedAt, isNumber: difference !== null }
  if (difference === null) return { reason: 'notSubtractable', key }
  const interruptedAt = timeline.interruptionAfter(write.revision, each => each.isInEffect && !batch.writes.has(each))
  if (interruptedAt !== undefined) return { reason: 'notSubtractable', key, changedAt: interruptedAt }
  const total = batch.totalOf(timeline)
  const sum = batch.subtracted.get(timeline)?.sum ?? 0n
  const isExact = total !== null && [total - difference, sum + difference].every(isSafeTotal)
  return isExact ? null : { reason: 'notSubtractable', key }
}

function findCounter(
  { revision, isUndo }: SelectedTransaction,
  { restored, subtracted, jobs }: UndoneWrites,
  { counterEvidence }: UndoBatch,
  { protectsCounter }: DecisionTerms
): Obstacle | undefined {
  const key = restored.find(write => mayAdvanceCounter(write) && protectsCounter(write.timeline.key))?.timeline.key
  if (key !== undefined) {
    const undone = new Set([...restored, ...subtracted, ...jobs].map(({ write }) => write))
    const changedAt = counterEvidence.putSince(revision, undone)
    if (changedAt !== undefined) return { reason: 'counterInUse', key, changedAt, isNumber: true }
  }
  const reset = isUndo ? counterEvidence.resetAcross(revision) : undefined
  if (reset === undefined || !protectsCounter(reset.key)) return undefined
  return { reason: 'counterSetBack', key: reset.key, changedAt: reset.revision }
}

function findUnknownTtl(restored: readonly SelectedWrite[], { expiryOf }: UndoBatch): Obstacle | undefined {
  const write = restored.find(({ previous }) => previous !== null && expiryOf(previous) === 'unknownTtl')
  return write && { reason: 'unknownTtl', key: write.timeline.key }
}

/**
 * Returns null if everything fits into one transaction. A job follows the records that its handler may read, and a
 * counter comes last, so that it goes back only when nothing of the transaction can still use its number.
 */
function firstPageOf({ restored, subtracted, jobs }: UndoneWrites, { writesMax }: DecisionTerms): UndoneWrites | null {
  const records = restored.filter(write => !mayAdvanceCounter(write))
  const all = [...records, ...subtracted, ...jobs, ...restored.filter(mayAdvanceCounter)]
  const space = new TransactionSpace()
  const page = new Set(all.slice(0, writesMax).filter((write, at) => space.take(write) || at === 0))
  if (page.size === all.length) return null
  const fits = (write: SelectedWrite | SelectedJob): boolean => page.has(write)
  return { restored: restored.filter(fits), subtracted: subtracted.filter(fits), jobs: jobs.filter(fits) }
}
