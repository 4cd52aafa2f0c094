// Decides what a leader uploads next: a function of (schedule, event, now) that returns the next schedule and the
// actions to carry out. It uses no clock or store. `leader-uploads.ts` carries out the actions.
//
// The leader works in rounds of up to three steps:
//
// 1. It confirms how far its log is committed.
// 2. If a check is due, it reads from the store whether it still owns the backup, and where the backup ends.
// 3. It uploads the log.
//
// Three tasks run beside the rounds: the full backup (called the state here), the removal of old objects, and the
// inventory, which lists all objects that a restore needs in order to find lost ones.
//
// Invariants:
// - At most one round and one task of each kind are in progress.
// - The leader uploads nothing before its first check, and checks again after each failed round. It also checks after a
//   full backup, which counts as restorable only once a check has found it.
// - Commits may be waiting for a round, so a check normally lists only the newest objects, and leaves the rest to an
//   inventory. It lists all objects only after an inventory has found a loss. That delays nothing, because further
//   uploads could not be restored before the repair anyway.
import { type BackupPace, pauseAfterFaults, shortWaits } from '../pace.ts'

interface UploadTerms {
  readonly pace: BackupPace
  /** The disk disappears with the process, so a failed round is retried soon, without a growing pause. */
  readonly isEphemeral: boolean
}

interface UploadSchedule {
  /** When the round in progress began; null between two rounds. */
  readonly roundAt: number | null
  /** The next round follows without a pause. */
  readonly isUrgent: boolean
  readonly needsCheck: boolean
  /** An inventory has found that objects are lost, and no complete check has followed yet. */
  readonly isDamaged: boolean
  /** The earliest time for the next inventory. The next two fields are those for a removal and for a full backup. */
  readonly inventoryAt: number
  readonly retentionAt: number
  readonly stateAt: number
  /** The number of consecutive failed rounds. The next two fields count the same for full backups and inventories. */
  readonly faults: number
  readonly stateFaults: number
  readonly inventoryFaults: number
  readonly isSendingState: boolean
  readonly isRemoving: boolean
  readonly isTakingInventory: boolean
}

export type UploadEvent =
  | { readonly kind: 'due' }
  /** There are records that cannot wait for the next regular round. */
  | { readonly kind: 'urged' }
  | { readonly kind: 'confirmed'; readonly isStateDue: boolean }
  /** The check allows uploads. `pages` is the length of its listing if that was complete, and otherwise null. */
  | { readonly kind: 'granted'; readonly pages: number | null; readonly isStateDue: boolean }
  /** The check forbids uploads. `isFinal` says that only an operator can change that. */
  | { readonly kind: 'denied'; readonly isFinal: boolean }
  | { readonly kind: 'log-sent' }
  | { readonly kind: 'failed' }
  | { readonly kind: 'state-ended'; readonly hasFailed: boolean }
  | { readonly kind: 'removal-ended' }
  | { readonly kind: 'inventory-ended'; readonly pages: number; readonly isDamaged: boolean }
  | { readonly kind: 'inventory-failed' }
  /** Another cluster may own the backup now, or the store may have been emptied. */
  | { readonly kind: 'doubted' }
  /** A write of the heartbeat has failed. The store may be full, and removing old objects may make room. */
  | { readonly kind: 'head-failed' }

/** What the leader must do next. It reports the result of each action as an event. */
export type UploadAction =
  /** Sets the timer for the event `due`, and cancels the previous one. */
  | { readonly kind: 'wait'; readonly ms: number }
  /** Finds how far the log is committed. The result is `confirmed` or `failed`. */
  | { readonly kind: 'confirm' }
  /** Checks the owner and the end of the backup. The result is `granted`, `denied` or `failed`. */
  | { readonly kind: 'check'; readonly isComplete: boolean }
  /** Uploads the log. The result is `log-sent` or `failed`. */
  | { readonly kind: 'send-log' }
  /** Uploads a full backup. The result is `state-ended`. */
  | { readonly kind: 'send-state' }
  /** Removes expired objects. The result is `removal-ended`. */
  | { readonly kind: 'remove-old' }
  /** Looks for lost objects. The result is `inventory-ended` or `inventory-failed`. */
  | { readonly kind: 'take-inventory' }

type UploadTransition = readonly [UploadSchedule, ...UploadAction[]]

export const firstSchedule: UploadSchedule = {
  roundAt: null,
  isUrgent: false,
  needsCheck: true,
  isDamaged: false,
  inventoryAt: 0,
  retentionAt: 0,
  stateAt: 0,
  faults: 0,
  stateFaults: 0,
  inventoryFaults: 0,
  isSendingState: false,
  isRemoving: false,
  isTakingInventory: false
}

export function advanceUploads(
  terms: UploadTerms,
  schedule: UploadSchedule,
  event: UploadEvent,
  now: number
): UploadTransition {
  const { pace } = terms
  const isIdle = schedule.roundAt === null
  switch (event.kind) {
    case 'due':
      return isIdle ? beginRound(schedule, now) : [schedule]
    case 'urged':
      if (schedule.faults > 0 || (isIdle && schedule.needsCheck)) return [schedule]
      return isIdle ? beginRound(schedule, now) : [{ ...schedule, isUrgent: true }]
    case 'confirmed':
      if (!schedule.needsCheck) return upload(pace, schedule, event.isStateDue, now)
      // The flag is cleared before the check, so that a full backup which completes meanwhile can set it again.
      return [
        { ...schedule, needsCheck: false },
        { kind: 'check', isComplete: schedule.isDamaged }
      ]
    case 'granted': {
      const { pages, isStateDue } = event
      const changes =
        pages === null ? { inventoryAt: 0 } : { inventoryAt: now + pages * pace.checkMs, isDamaged: false }
      return upload(pace, { ...schedule, ...changes }, isStateDue, now)
    }
    case 'denied':
      return endRound(
        { ...schedule, needsCheck: true },
        event.isFinal ? pace.checkMs : shortWaits(pace).claimRetryMs,
        now
      )
    case 'log-sent':
      return endRound(schedule, schedule.needsCheck || schedule.isUrgent ? 0 : pace.uploadMs, now)
    case 'failed': {
      const faults = schedule.faults + 1
      const next = { ...schedule, roundAt: null, needsCheck: true, retentionAt: 0, faults }
      return [next, { kind: 'wait', ms: pauseAfter(terms, faults) }]
    }
    case 'state-ended': {
      const stateFaults = event.hasFailed ? schedule.stateFaults + 1 : 0
      const stateAt = now + (event.hasFailed ? pauseAfterFaults(pace, stateFaults) : pace.uploadMs)
      // An ephemeral cluster may make several full backups in a minute. A removal after each would cost too much, since
      // it may read thousands of generations.
      const retentionAt = terms.isEphemeral && !event.hasFailed ? schedule.retentionAt : 0
      const next = { ...schedule, isSendingState: false, stateFaults, stateAt, needsCheck: true, retentionAt }
      return isIdle && !event.hasFailed
        ? [next, { kind: 'wait', ms: terms.isEphemeral ? 0 : shortWaits(pace).afterFullBackupMs }]
        : [next]
    }
    case 'removal-ended':
      return [{ ...schedule, isRemoving: false }]
    case 'inventory-ended': {
      const inventoryAt = Math.min(schedule.inventoryAt, now + event.pages * pace.checkMs)
      const next = { ...schedule, isTakingInventory: false, inventoryFaults: 0, inventoryAt }
      if (!event.isDamaged) return [next]
      const damaged = { ...next, needsCheck: true, isDamaged: true }
      return isIdle && !schedule.needsCheck ? beginRound(damaged, now) : [damaged]
    }
    case 'inventory-failed': {
      const inventoryFaults = schedule.inventoryFaults + 1
      const inventoryAt = Math.min(schedule.inventoryAt, now + pauseAfterFaults(pace, inventoryFaults))
      return [{ ...schedule, isTakingInventory: false, inventoryFaults, inventoryAt }]
    }
    case 'doubted':
      return [{ ...schedule, needsCheck: true }]
    case 'head-failed':
      return [{ ...schedule, retentionAt: 0 }]
  }
}

function beginRound(schedule: UploadSchedule, now: number): UploadTransition {
  return [{ ...schedule, roundAt: now, isUrgent: false }, { kind: 'confirm' }]
}

/** Ends the round, and schedules the next one for `intervalMs` after the start of this one. */
function endRound(schedule: UploadSchedule, intervalMs: number, now: number): UploadTransition {
  return [
    { ...schedule, roundAt: null, faults: 0 },
    { kind: 'wait', ms: Math.max(0, schedule.roundAt! + intervalMs - now) }
  ]
}

function upload(pace: BackupPace, schedule: UploadSchedule, isStateDue: boolean, now: number): UploadTransition {
  const removes = !schedule.isRemoving && now >= schedule.retentionAt
  // `isStateDue` stays true after a full backup until a check has found it, so none begins while a check is pending.
  const sendsState = !schedule.isSendingState && isStateDue && now >= schedule.stateAt && !schedule.needsCheck
  const takesInventory = !schedule.isTakingInventory && now >= schedule.inventoryAt && !schedule.needsCheck
  return [
    {
      ...schedule,
      ...(removes && { isRemoving: true, retentionAt: now + pace.retentionMs }),
      ...(sendsState && { isSendingState: true }),
      // The next inventory is scheduled when this one ends, unless a quick check asks for one earlier by setting 0.
      ...(takesInventory && { isTakingInventory: true, inventoryAt: Number.POSITIVE_INFINITY })
    },
    ...(removes ? [{ kind: 'remove-old' } as const] : []),
    ...(sendsState ? [{ kind: 'send-state' } as const] : []),
    ...(takesInventory ? [{ kind: 'take-inventory' } as const] : []),
    { kind: 'send-log' }
  ]
}

function pauseAfter({ pace, isEphemeral }: UploadTerms, faults: number): number {
  return isEphemeral ? shortWaits(pace).ephemeralRetryMs : pauseAfterFaults(pace, faults)
}
