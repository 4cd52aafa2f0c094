// What the state machine of `dispatch.ts` learns, and what it asks `dispatcher.ts` to do.
import type { Waiting } from '../format/queue-keys.ts'
import type { Candidate } from '../store/job-table.ts'
import type { DelayedEntries, PromotionBatch } from './due-backlog.ts'
import type { GroupState } from './group-state.ts'
import type { QueueFront } from './queue-front.ts'
import type { ClaimPlan, GroupsRead } from './round.ts'
import type { SlotUse } from './slots.ts'

/** Timers do not follow a wall clock that is adjusted, so long waits look at the clock again after this time. */
export const clockCheckMs = 10_000

/** The clocks and the rest of the worker at the moment of an event. */
export interface WorkerMoment {
  /** The monotonic clock. */
  readonly now: number
  /** The clock of the nodes, in Unix milliseconds. */
  readonly time: number
  /** The latest revision that the client has seen. */
  readonly revision: number
  readonly ttlMs: number
  readonly slots: SlotUse
  /** Whether a watch reports every new job to the worker (see `lookout.ts`). */
  readonly isWatching: boolean
  /** Until when a suspect runs alone in any worker of the client, on the monotonic clock (see `isolation.ts`). */
  readonly isolatedUntil: number
  /** Whether the worker leaves this job or ticket to others (see `left-jobs.ts`). */
  readonly isLeft: (entry: Candidate) => boolean
  readonly randomPlace: () => number
}

/** An action that takes time. Exactly one is under way, and it ends with one `DispatchAnswer`. */
export type DispatchRequest =
  | { readonly kind: 'sleep'; readonly ms: number }
  | { readonly kind: 'read-front'; readonly limit: number }
  | { readonly kind: 'read-delayed' }
  | { readonly kind: 'promote'; readonly batch: PromotionBatch }
  | ({ readonly kind: 'read-groups' } & GroupsRead)
  /** With `readLimit`, the worker reads the front concurrently. */
  | { readonly kind: 'claim'; readonly plans: readonly ClaimPlan[]; readonly readLimit?: number }
  /** The notice `suspect-ended` follows sooner or later with the same `until`, even if the claim fails. */
  | { readonly kind: 'claim-suspect'; readonly plan: ClaimPlan; readonly until: number }
  | { readonly kind: 'count-workers' }

export type DispatchAnswer =
  /** The worker has registered, or a request has failed. What it has read before is then of no use. */
  | { readonly kind: 'started' }
  | { readonly kind: 'woken' }
  | { readonly kind: 'front-read'; readonly front: QueueFront }
  | { readonly kind: 'delayed-read'; readonly entries: DelayedEntries }
  | { readonly kind: 'promoted' }
  | { readonly kind: 'groups-read'; readonly states: readonly GroupState[] }
  | { readonly kind: 'claimed'; readonly hasAll: boolean }
  /** All claims have succeeded. The concurrent read has taken `readMs`, and may still show the claimed jobs. */
  | { readonly kind: 'claimed-and-read'; readonly front: QueueFront; readonly readMs: number }
  | { readonly kind: 'workers-counted'; readonly count: number }

/** An event that can come at any time. It causes no request. */
export type DispatchNotice =
  | { readonly kind: 'entries-added'; readonly entries: readonly Waiting[] }
  /** The front may have changed in a way that was not reported. */
  | { readonly kind: 'changes-missed' }
  /** `mayWakeGroup`: the group of the job may get a ticket, which the earlier reads do not have. */
  | { readonly kind: 'slot-freed'; readonly mayWakeGroup: boolean }
  /** The outcome of the suspect is stored or waits for room. `hasRun` is false if another worker was faster. */
  | { readonly kind: 'suspect-ended'; readonly hasRun: boolean; readonly until: number }

export type DispatchEvent = DispatchAnswer | DispatchNotice

/** An action that is carried out immediately, and has no answer. */
export type DispatchAction =
  /** Ends the request `sleep`, if it is under way. */
  | { readonly kind: 'wake' }
  /** Joins the line of the idle workers. `front` has no due job for this worker. */
  | { readonly kind: 'line-up'; readonly front: QueueFront }
  | { readonly kind: 'leave-line' }
  /** Lets the next idle worker look at these entries, unless that was done before. */
  | { readonly kind: 'pass-on'; readonly entries: readonly Candidate[] }
  | { readonly kind: 'leave-tickets'; readonly tickets: readonly Candidate[]; readonly until: number }
  | { readonly kind: 'forget-left-tickets' }
