// Decides how a leader attempts a task. Every due task must run, and none may keep the cluster down.
//
// A task can end or block its process. Its attempt is then lost with the leader, and the successor finds it due again.
// Nothing tells that from an ordinary failover, so each leader commits a little more in advance than its predecessor:
//
// 1. A task that falls due under this leader runs without any record.
// 2. The first tasks of a name that a new leader finds due may have been running. It notes and runs them together.
// 3. A task with another leader's note is a suspect. It runs alone within its name, after a record of that attempt.
// 4. A leader that finds such a record counts the attempt as lost, postpones the task, and gives its name a strike.
//
// Strikes limit how often the tasks of one name can cost a leader, however many they are. After the first loss of a
// task, the whole name rests, and then all its tasks are suspects for a while. After a repeated loss, only the tasks
// with losses rest, so that they do not delay the harmless ones. All waits count from the takeover.
import { failedTask, postponedTask, spreadWaitMs, type Task } from './stored-tasks.ts'

export const lostAttemptText = 'its leader was lost during the attempt'

/** The wait of a task grows by this factor with each loss, and the rest of a name with each strike. */
const growth = 4
const lostAttemptMs = 10_000
const restMsMin = 5_000
const restMsMax = 600_000
const strikesMax = 5
/** Harmless tasks wait behind the others, so the rest of a name that has some stays at 80 s. */
const strikesWithProgressMax = 3
const strikeDecayMs = 600_000
/** After a rest, all tasks are suspects for three times as long, but at most for this time. */
const suspicionMsMax = 300_000
/** Suspects of different names take turns, so that a loss has one cause. One that hangs delays no other for longer. */
const soloHeadStartMs = 1_000

export interface Strikes {
  readonly count: number
  /** The date of the latest strike. */
  readonly date: number
}

/** The attempt of a suspect, from before it begins until it has ended. */
export interface SoloAttempt extends Pick<Task, 'key' | 'seed'> {
  readonly date: number
}

/** What leaders pass on about the tasks of one name. */
export interface AttemptRecord {
  readonly firstLosses: Strikes
  readonly repeatedLosses: Strikes
  /** An attempt has ended since the latest of `firstLosses`. */
  readonly hasProgress: boolean
  readonly solo: SoloAttempt | null
}

const noStrikes: Strikes = { count: 0, date: 0 }
export const cleanRecord: AttemptRecord = {
  firstLosses: noStrikes,
  repeatedLosses: noStrikes,
  hasProgress: false,
  solo: null
}

export type AttemptPlan = { readonly kind: 'together' | 'solo' } | { readonly kind: 'later'; readonly task: Task }

/**
 * Decides about a due task whose name does not rest.
 * @param hasOwnNote - The present leader has noted the task.
 */
export function planAttempt(task: Task, hasOwnNote: boolean, record: AttemptRecord, date: number): AttemptPlan {
  const restMs = task.losses > 0 ? restLeftMs(record.repeatedLosses, date) : 0
  // After the rest, the task with the fewest losses comes first, so each gets its turn.
  if (restMs > 0) return { kind: 'later', task: postponedTask(task, date, restMs + task.losses) }
  const isSuspect = task.losses > 0 || (task.isNoted && !hasOwnNote) || suspectsAll(record, date)
  return { kind: isSuspect ? 'solo' : 'together' }
}

/** Returns for how much longer no task of the name may begin. */
export function nameRestMs({ firstLosses }: AttemptRecord, date: number): number {
  return restLeftMs(firstLosses, date)
}

/** An administrator has ended the rests. The strikes stay, and so does the suspicion that follows a rest. */
export function withoutRests(record: AttemptRecord, date: number): AttemptRecord {
  const rested = (strikes: Strikes): Strikes =>
    restLeftMs(strikes, date) > 0 ? { ...strikes, date: date - restMsOf(strikes) } : strikes
  return { ...record, firstLosses: rested(record.firstLosses), repeatedLosses: rested(record.repeatedLosses) }
}

export function suspectsAll({ firstLosses }: AttemptRecord, date: number): boolean {
  const restMs = restMsOf(firstLosses)
  return ageMs(firstLosses, date) < restMs + Math.min(suspicionMsMax, 3 * restMs)
}

/** Returns for how much longer a suspect must wait for those of other names. */
export function soloWaitMs(records: Iterable<AttemptRecord>, date: number): number {
  return Math.max(0, ...Array.from(records, ({ solo }) => (solo === null ? 0 : soloHeadStartMs - ageMs(solo, date))))
}

/** A record that says nothing any more need not be stored. */
export function isRecordClean({ firstLosses, repeatedLosses, solo }: AttemptRecord, date: number): boolean {
  return solo === null && strikesLeft(firstLosses, date) + strikesLeft(repeatedLosses, date) === 0
}

/** A suspect, and the record of its name. */
export interface Suspect {
  readonly task: Task
  readonly record: AttemptRecord
}

/**
 * Returns what becomes of the suspects that were running when a leader was lost. If there are several, only the
 * likeliest cause gets a strike, and they wait for different times, so that they do not meet again.
 */
export function afterLoss(suspects: readonly Suspect[], date: number): Suspect[] {
  // An attempt that began earlier has already shown that it can run for a while.
  const ranked = suspects.toSorted(
    (one, other) => other.task.losses - one.task.losses || other.record.solo!.date - one.record.solo!.date
  )
  return ranked.map(({ task, record }, rank) => {
    const isCause = ranked.every(other => other.task === task || other.task.losses < task.losses)
    const waitMs = (rank + 1) * spreadWaitMs(task, lostAttemptMs * growth ** task.losses)
    // A request that has replaced the attempted one keeps all its attempts.
    const hasFailed = isCause && task.seed === record.solo!.seed
    const waiting = hasFailed ? failedTask(task, lostAttemptText, date, waitMs) : postponedTask(task, date, waitMs)
    return {
      task: { ...waiting, losses: task.losses + 1 },
      record: { ...(rank === 0 ? withStrike(record, task, date) : record), solo: null }
    }
  })
}

function withStrike(record: AttemptRecord, { losses }: Task, date: number): AttemptRecord {
  const added = (strikes: Strikes, countMax: number): Strikes => ({
    count: Math.min(countMax, strikesLeft(strikes, date) + 1),
    date
  })
  if (losses > 0) return { ...record, repeatedLosses: added(record.repeatedLosses, strikesMax) }
  const firstLosses = added(record.firstLosses, record.hasProgress ? strikesWithProgressMax : strikesMax)
  return { ...record, firstLosses, hasProgress: false }
}

/** Strikes decay one by one, from the end of their rest. */
function strikesLeft(strikes: Strikes, date: number): number {
  const quietMs = Math.max(0, ageMs(strikes, date) - restMsOf(strikes))
  return Math.max(0, strikes.count - Math.floor(quietMs / strikeDecayMs))
}

function restLeftMs(strikes: Strikes, date: number): number {
  return Math.max(0, restMsOf(strikes) - ageMs(strikes, date))
}

function restMsOf({ count }: Strikes): number {
  return count === 0 ? 0 : Math.min(restMsMax, restMsMin * growth ** (count - 1))
}

/** A date from clocks that were far ahead counts as long past, so that nothing waits for it. */
function ageMs(event: { readonly date: number }, date: number): number {
  return Math.abs(date - event.date)
}
