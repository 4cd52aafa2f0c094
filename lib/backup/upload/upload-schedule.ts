// Decides what a leader uploads next: a function of (schedule, event, now) that returns the next schedule and the
// actions to carry out. It uses no clock or store. `leader-uploads.ts` carries out the actions.
//
// The leader works in turns: it confirms how far its log is committed, checks the backup if that is due, and uploads
// the log. A full backup, the removal of old objects and the inventory, which lists all objects that a restore needs,
// run beside the turns.
//
// Invariants:
// - One turn, one full backup, one removal and one inventory are in progress at most.
// - Only a check gives the right to upload. A check follows each fault and each full backup, which counts only then.
// - Commits may wait for a turn, so a check is quick (`survey.ts`), and an inventory follows it. A check is complete
//   only after an inventory has found damage, when no upload can be restored before the repair anyway.
import { type BackupPace, pauseAfterFaults, shortWaits } from '../pace.ts'

interface UploadTerms {
  readonly pace: BackupPace
  /** No other copy of the writes may outlive this process, so a fault delays the next turn only briefly. */
  readonly isEphemeral: boolean
}

interface UploadSchedule {
  /** When the turn in progress began; null between two turns. */
  readonly roundAt: number | null
  /** The next turn follows without a pause. */
  readonly isUrgent: boolean
  readonly needsCheck: boolean
  /** An inventory has found damage, and no complete check has followed yet. */
  readonly isDamaged: boolean
  readonly inventoryAt: number
  readonly retentionAt: number
  readonly stateAt: number
  /** Faults in a row, of turns, of full backups and of inventories. */
  readonly faults: number
  readonly stateFaults: number
  readonly inventoryFaults: number
  readonly isSendingState: boolean
  readonly isRemoving: boolean
  readonly isTakingInventory: boolean
}

export type UploadEvent =
  | { readonly kind: 'due' }
  /** There are records that cannot wait for the next regular turn. */
  | { readonly kind: 'urged' }
  | { readonly kind: 'confirmed'; readonly isStateDue: boolean }
  /** `pages`: of the listing of a complete check; null after a quick one. */
  | { readonly kind: 'granted'; readonly pages: number | null; readonly isStateDue: boolean }
  /** `isFinal`: only the operator can change that. */
  | { readonly kind: 'denied'; readonly isFinal: boolean }
  | { readonly kind: 'log-sent' }
  | { readonly kind: 'failed' }
  | { readonly kind: 'state-ended'; readonly hasFailed: boolean }
  | { readonly kind: 'removal-ended' }
  | { readonly kind: 'inventory-ended'; readonly pages: number; readonly isDamaged: boolean }
  | { readonly kind: 'inventory-failed' }
  /** Another cluster may own the backup now, or the store may have been emptied. */
  | { readonly kind: 'doubted' }
  /** The store may be full, and removing old objects may make room. */
  | { readonly kind: 'head-failed' }

/** Each action names the events that answer it. */
export type UploadAction =
  /** `due`. Replaces the last wait. */
  | { readonly kind: 'wait'; readonly ms: number }
  /** `confirmed` or `failed`. */
  | { readonly kind: 'confirm' }
  /** `granted`, `denied` or `failed`. */
  | { readonly kind: 'check'; readonly isComplete: boolean }
  /** `log-sent` or `failed`. */
  | { readonly kind: 'send-log' }
  /** `state-ended`. */
  | { readonly kind: 'send-state' }
  /** `removal-ended`. */
  | { readonly kind: 'remove-old' }
  /** `inventory-ended` or `inventory-failed`. */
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
      // A full backup that completes during the check asks for another one.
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

/** `intervalMs`: from the start of this turn to the next one. */
function endRound(schedule: UploadSchedule, intervalMs: number, now: number): UploadTransition {
  return [
    { ...schedule, roundAt: null, faults: 0 },
    { kind: 'wait', ms: Math.max(0, schedule.roundAt! + intervalMs - now) }
  ]
}

function upload(pace: BackupPace, schedule: UploadSchedule, isStateDue: boolean, now: number): UploadTransition {
  const removes = !schedule.isRemoving && now >= schedule.retentionAt
  // A full backup that has just completed is not due again: the next check finds it.
  const sendsState = !schedule.isSendingState && isStateDue && now >= schedule.stateAt && !schedule.needsCheck
  const takesInventory = !schedule.isTakingInventory && now >= schedule.inventoryAt && !schedule.needsCheck
  return [
    {
      ...schedule,
      ...(removes && { isRemoving: true, retentionAt: now + pace.retentionMs }),
      ...(sendsState && { isSendingState: true }),
      // A quick check during the inventory sets the time to 0 again.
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
