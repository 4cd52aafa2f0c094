// Decides when an instance asks for the backup, and when its owner hands it over. The functions here use no clock.
//
// Of several instances that share a bucket but cannot reach each other, only the owner of the backup can serve. In a
// deploy, a platform may send the traffic to the new instance long before it stops the old one. The backup then has to
// follow the visitors, which are the HTTP requests for which the application calls the store:
//
// - An instance that waits for the backup asks for it while it has visitors.
// - The owner hands it over when it has had no visitor for 2 seconds, even if it still does background work.
// - After three handovers to the same instance, each further one needs four times as long without a visitor. So two
//   instances that both have visitors soon stop taking the backup from each other. The first three are quick, so that a
//   smoke test of the new instance does not delay the real switch of traffic.
//
// An instance that has never had a visitor, such as a worker without HTTP, asks whenever it makes calls. An owner that
// has had visitors ignores such a request. Otherwise a new web server would get the backup for the calls that it makes
// while it starts, before it gets any traffic.
//
// A program that awaits the store before it listens cannot get visitors without the backup. So it borrows the backup
// once, despite the owner's visitors. When it listens, it gives the backup back despite its own visitors, because those
// of the lender are still waiting, even if the platform has switched the traffic by then.
import type { Demand } from '../../backup/lease/handover-request.ts'

/** When the application last made a call; null if it has made none. */
export interface Usage {
  /** The time of the last call that the application made while it was answering an HTTP request. */
  readonly visitedAt: number | null
  readonly calledAt: number | null
  /** The request of a visitor is still open, and recent enough that a further call would be a visit too. */
  readonly isAnswering: boolean
}

/** What the decisions know about this instance. */
export interface InstanceState extends Usage {
  /** When it began to serve, or to wait for the backup. */
  readonly since: number
  /** The application has listened on a port at some time. */
  readonly hasListened: boolean
  /** It has asked for the backup in order to start. */
  readonly hasBorrowed: boolean
  readonly hasHandedOver: boolean
  /** Its last handover was for the start of another instance. */
  readonly hasLent: boolean
}

/** How long an instance keeps asking after its last call. This is the timeout of calls that the manual recommends. */
const demandMs = 30_000
const quietMsMin = 2_000
const quietGrowth = 4
const promptHandovers = 3
/** A program that has called the store, and does not listen after this time, is probably waiting for the answer. */
const listenMs = 3_000
/** How long such a program may keep the backup. The lender's visitors wait for this and for two restores. */
const loanMsMax = 15_000
/**
 * How long a lender serves between two loans, so that the visitors who have waited for one are answered before the
 * next. With a longer pause, the first call of a good revision would time out if it follows one that has crashed.
 */
const loanPauseMs = 5_000
/** How long after a loan its lender expects that the deploy may still fail, or be cancelled. */
const deployMsMax = 120_000

function isStarting({ visitedAt, calledAt, hasListened, hasHandedOver }: InstanceState): boolean {
  return calledAt !== null && visitedAt === null && !hasListened && !hasHandedOver
}

/** Returns why a waiting instance asks for the backup now; null if it does not ask. */
export function demandOf(state: InstanceState, now: number): Demand | null {
  const { visitedAt, calledAt, since } = state
  if (isStarting(state) && now - since >= listenMs) return 'start'
  const usedAt = visitedAt ?? calledAt
  // A loan does not wait for a quiet time, so the calls just before it may still be unanswered.
  if (usedAt === null || usedAt <= since - quietMsMin || now - usedAt > demandMs) return null
  return visitedAt === null ? 'calls' : 'visitors'
}

/**
 * Whether a waiting instance runs a node, which claims the backup as soon as that is free. After a handover it needs a
 * demand for that, or a retired revision would run its old code again. A loan does not show which revision is retired,
 * so both instances stay prepared to be the only one, whose jobs and mirrors must not wait for a visitor.
 */
export function needsNode(state: InstanceState, now: number): boolean {
  const { hasHandedOver, hasLent, hasBorrowed, visitedAt, since } = state
  if (!hasHandedOver || demandOf(state, now) !== null) return true
  return hasLent ? now - since < deployMsMax : hasBorrowed && visitedAt === null
}

/** Returns the reason for its calls if a waiting instance has had to return a loan before it listened, or else null. */
export function expiredLoanReason(state: InstanceState): string | null {
  const { hasBorrowed, hasHandedOver, hasLent, hasListened, visitedAt } = state
  if (!hasBorrowed || !hasHandedOver || hasLent || hasListened || visitedAt !== null) return null
  const cause = `the program did not listen within ${loanMsMax / 1_000} s`
  return `the loan of the backup has ended, because ${cause}: let a server listen before it awaits the store`
}

/**
 * Whether the owner grants a request for the backup now.
 * @param handovers - How often it has done so for the same instance and the same demand.
 */
export function handsOver(state: InstanceState, demand: Demand, handovers: number, now: number): boolean {
  const { visitedAt, calledAt, since, hasBorrowed, hasHandedOver, hasLent } = state
  if (isStarting(state) && now - since < loanMsMax) return false
  if (demand === 'start' && handovers === 0) return !hasLent || now - since >= loanPauseMs
  if (demand === 'visitors' && hasBorrowed && !hasHandedOver && now - since < demandMs) return true
  if (demand === 'calls' && visitedAt !== null) return false
  if (state.isAnswering) return false
  const usedAt = (demand === 'calls' ? calledAt : visitedAt) ?? since
  return now - Math.max(usedAt, since) >= quietMsMin * quietGrowth ** Math.max(0, handovers + 1 - promptHandovers)
}
