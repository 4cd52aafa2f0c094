// Decides what a leader uploads next: a function of (schedule, event, now) that returns the next schedule and the
// actions to carry out. It uses no clock or store. `leader-uploads.ts` carries out the actions.
//
// The leader works in turns: it confirms how far its log is committed, checks the objects if that is due, and uploads
// the log. A full backup and the removal of old objects run beside the turns.
//
// Invariants:
// - One turn, one full backup and one removal are in progress at most.
// - Only a check gives the right to upload. A check follows each fault and each full backup, which counts only then.
import { type BackupPace, pauseAfterFaults } from '../pace.ts'

interface UploadTerms {
  readonly pace: BackupPace
  /** No other copy of the writes may outlive this process, so a fault delays the next turn only briefly. */
  readonly isEphemeral: boolean
}

interface UploadSchedule {
  /** When the turn in progress began; null between two turns. */
  readonly turnAt: number | null
  /** Commits wait for the next turn. */
  readonly isUrgent: boolean
  readonly checkAt: number
  readonly retentionAt: number
  readonly stateAt: number
  /** Faults in a row, of turns and of full backups. */
  readonly faults: number
  readonly stateFaults: number
  readonly isSendingState: boolean
  readonly isRemoving: boolean
}

export type UploadEvent =
  | { readonly kind: 'due' }
  /** There are records whose commit waits for their upload. */
  | { readonly kind: 'urged' }
  | { readonly kind: 'confirmed'; readonly isStateDue: boolean }
  /** `pages`: of the listing. */
  | { readonly kind: 'granted'; readonly pages: number; readonly isStateDue: boolean }
  /** `isFinal`: only the operator can change that. */
  | { readonly kind: 'denied'; readonly isFinal: boolean }
  | { readonly kind: 'log-sent' }
  | { readonly kind: 'failed' }
  | { readonly kind: 'state-ended'; readonly hasFailed: boolean }
  | { readonly kind: 'removal-ended' }
  /** Another cluster may own the backup now. */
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
  | { readonly kind: 'check' }
  /** `log-sent` or `failed`. */
  | { readonly kind: 'send-log' }
  /** `state-ended`. */
  | { readonly kind: 'send-state' }
  /** `removal-ended`. */
  | { readonly kind: 'remove-old' }

type UploadTransition = readonly [UploadSchedule, ...UploadAction[]]

export const firstSchedule: UploadSchedule = {
  turnAt: null,
  isUrgent: false,
  checkAt: 0,
  retentionAt: 0,
  stateAt: 0,
  faults: 0,
  stateFaults: 0,
  isSendingState: false,
  isRemoving: false
}

export function advanceUploads(
  terms: UploadTerms,
  schedule: UploadSchedule,
  event: UploadEvent,
  now: number
): UploadTransition {
  const { pace } = terms
  const isIdle = schedule.turnAt === null
  switch (event.kind) {
    case 'due':
      return isIdle ? beginTurn(schedule, now) : [schedule]
    case 'urged':
      if (schedule.faults > 0 || (isIdle && schedule.checkAt === 0)) return [schedule]
      return isIdle ? beginTurn(schedule, now) : [{ ...schedule, isUrgent: true }]
    case 'confirmed':
      if (now < schedule.checkAt) return upload(pace, schedule, event.isStateDue, now)
      // A full backup that completes during the check sets this to 0 again.
      return [{ ...schedule, checkAt: Number.POSITIVE_INFINITY }, { kind: 'check' }]
    case 'granted': {
      const checkAt = Math.min(schedule.checkAt, now + event.pages * pace.checkMs)
      return upload(pace, { ...schedule, checkAt }, event.isStateDue, now)
    }
    case 'denied':
      return endTurn({ ...schedule, checkAt: 0 }, event.isFinal ? pace.checkMs : pace.headMs / 8, now)
    case 'log-sent':
      return endTurn(schedule, schedule.checkAt === 0 || schedule.isUrgent ? 0 : pace.uploadMs, now)
    case 'failed': {
      const faults = schedule.faults + 1
      const next = { ...schedule, turnAt: null, checkAt: 0, retentionAt: 0, faults }
      return [next, { kind: 'wait', ms: pauseAfter(terms, faults) }]
    }
    case 'state-ended': {
      const stateFaults = event.hasFailed ? schedule.stateFaults + 1 : 0
      const stateAt = now + (event.hasFailed ? pauseAfterFaults(pace, stateFaults) : pace.uploadMs)
      const next = { ...schedule, isSendingState: false, stateFaults, stateAt, checkAt: 0, retentionAt: 0 }
      return isIdle && !event.hasFailed
        ? [next, { kind: 'wait', ms: terms.isEphemeral ? 0 : pace.uploadMs / 8 }]
        : [next]
    }
    case 'removal-ended':
      return [{ ...schedule, isRemoving: false }]
    case 'doubted':
      return [{ ...schedule, checkAt: 0 }]
    case 'head-failed':
      return [{ ...schedule, retentionAt: 0 }]
  }
}

function beginTurn(schedule: UploadSchedule, now: number): UploadTransition {
  return [{ ...schedule, turnAt: now, isUrgent: false }, { kind: 'confirm' }]
}

/** `intervalMs`: from the start of this turn to the next one. */
function endTurn(schedule: UploadSchedule, intervalMs: number, now: number): UploadTransition {
  return [
    { ...schedule, turnAt: null, faults: 0 },
    { kind: 'wait', ms: Math.max(0, schedule.turnAt! + intervalMs - now) }
  ]
}

function upload(pace: BackupPace, schedule: UploadSchedule, isStateDue: boolean, now: number): UploadTransition {
  const removes = !schedule.isRemoving && now >= schedule.retentionAt
  // A full backup that has just completed is not due again: the next check finds it.
  const sendsState = !schedule.isSendingState && isStateDue && now >= schedule.stateAt && schedule.checkAt !== 0
  return [
    {
      ...schedule,
      ...(removes && { isRemoving: true, retentionAt: now + pace.retentionMs }),
      ...(sendsState && { isSendingState: true })
    },
    ...(removes ? [{ kind: 'remove-old' } as const] : []),
    ...(sendsState ? [{ kind: 'send-state' } as const] : []),
    { kind: 'send-log' }
  ]
}

function pauseAfter({ pace, isEphemeral }: UploadTerms, faults: number): number {
  return isEphemeral ? pace.uploadMs / 2 : pauseAfterFaults(pace, faults)
}
