// How a worker finds and claims jobs, as a state machine: a function of (state, event, moment) that returns the next
// state and the actions to carry out. It uses no clock or network. `dispatcher.ts` carries out the actions.
//
//   ┌─► proceed ──► read the front ──► read all delayed ──► choose ◄──► read groups
//   │    │    │       │ nothing due     jobs, if many       ▲  │
//   │    │    └───────┼─────────────────────┼─── read ahead ┘  │
//   │    ▼            ▼                     ▼                  ▼
//   └─ sleep ◄──── line up               promote             claim        (all three end in `proceed`)
//
// If nothing is due, a worker sleeps until its `Lookout` reports a new job or the first delayed one is due. A worker
// that has taken all due jobs keeps watching even if its slots are full, until another job comes, because handing that
// task to another worker costs writes. So a single job costs one read, and three log entries: add, claim and
// completion.
//
// While jobs are waiting, no worker needs to watch. But all workers would try to claim the same first jobs, and only
// one would succeed. After such a collision, a worker therefore reads more jobs than it needs and picks among them at
// random. A worker without collisions takes jobs in order, and reads ahead for its next rounds. If reads are slow,
// as between regions, it sends the next read together with a claim, so that a round takes only the time of the claim.
//
// Invariants:
// - Each answer leads to exactly one request, and a notice to none.
// - Every job that is claimed was chosen by `chooseNextJobs`, also if it was read ahead.
// - A worker with a free slot sleeps only in the line of the idle workers, or for the sake of a suspect.
import { assert } from '../../base/assert.ts'
import { isDue, type QueueSection, sections } from '../format/queue-keys.ts'
import type { Candidate } from '../store/job-table.ts'
import {
  clockCheckMs,
  type DispatchAction,
  type DispatchEvent,
  type DispatchRequest,
  type WorkerMoment
} from './dispatch-events.ts'
import {
  type DelayedEntries,
  type DueBacklog,
  needsPromotion,
  noBacklog,
  refreshBacklog,
  takePromotionBatch,
  withAwaitedLines
} from './due-backlog.ts'
import { type GroupState, lineWindow } from './group-state.ts'
import {
  afterSuspect,
  beforeOrdinaryJobs,
  beforeSuspect,
  type Isolation,
  isOrdinaryTime,
  isSuspect,
  noIsolation,
  waitsForOtherQueue
} from './isolation.ts'
import { noJob } from './next-jobs.ts'
import { type DueFront, dueFrontOf, isClaimable, type QueueFront } from './queue-front.ts'
import { beginRound, type ClaimPlan, decideRound, needsLineWindow, type Round, withGroupStates } from './round.ts'
import { pauseMs } from './worker-context.ts'

/** What the machine needs in order to continue when its request is answered. */
type Phase =
  | { readonly name: 'between-rounds' }
  | { readonly name: 'reading-front'; readonly limit: number }
  | { readonly name: 'reading-delayed'; readonly front: DueFront; readonly revision: number }
  | { readonly name: 'reading-groups'; readonly round: Round }
  | { readonly name: 'claiming-and-reading'; readonly limit: number; readonly claimedKeys: ReadonlySet<string> }

/** What the last read of the front is still good for. It is created with the request, so that it misses no notice. */
interface LastRead {
  /** When it was requested, on the monotonic clock, and how many slots were free then. */
  readonly at: number
  readonly free: number
  /** How long it has taken, and until when `ahead` may be used. */
  readonly readMs: number
  readonly freshUntil: number
  /** Its due jobs that are not claimed yet. Null if it has found other due entries too, or a claim has failed. */
  readonly ahead: DueFront | null
  /** It has found all due entries, and no other has been reported since. */
  readonly isComplete: boolean
  /** A job of a group has ended since, so that group may be able to start a job that the read does not show. */
  readonly mayMissTicket: boolean
  /** When the worker must read again although nothing is added, in Unix milliseconds. */
  readonly nextAt: number
  /** How many due entries the worker leaves to others. The next read is longer, to reach the jobs behind them. */
  readonly leftCount: number
}

export interface DispatchState {
  readonly phase: Phase
  readonly lastRead: LastRead
  readonly backlog: DueBacklog
  /** When all delayed jobs that are due were last read, on the monotonic clock. */
  readonly backlogReadAt: number
  /** Promotions and claims alternate, so that a steady stream of delayed jobs cannot keep all jobs from starting. */
  readonly mayPromote: boolean
  readonly isolation: Isolation
  /** How many entries the worker reads for each free slot. It doubles after a collision, and then shrinks slowly. */
  readonly spread: number
  /** The place of the jobs without a group in the rotation of the groups. */
  readonly ungroupedPlace: number
  /** The last groups were all ordered. The next ones probably are too, so reading their windows first saves a read. */
  readonly expectsOrderedGroups: boolean
}

export interface DispatchStep {
  readonly state: DispatchState
  readonly actions: readonly DispatchAction[]
  /** It is sent after the actions. Null if the event was a notice. */
  readonly request: DispatchRequest | null
}

/** Without collisions, one read serves this many rounds of claims. */
const roundsAhead = 8
const candidatesMin = 32
const candidatesMax = 2000
/** A read is used for no longer than this, so that a more urgent job does not wait behind what it has found. */
const freshMs = 250
/** A quicker read delays the next claim too little to be worth sending before it is known to be needed. */
const slowReadMs = 20
/** A read that comes with a claim can be older than `freshMs` on arrival. It serves the jobs that end this soon. */
const graceMs = 50
const spreadMax = 64
const spreadDecay = 0.95

const betweenRounds: Phase = { name: 'between-rounds' }
const noRead: LastRead = {
  at: 0,
  free: 0,
  readMs: 0,
  freshUntil: 0,
  ahead: null,
  isComplete: true,
  mayMissTicket: false,
  nextAt: Infinity,
  leftCount: 0
}

export const initialDispatch: DispatchState = {
  phase: betweenRounds,
  lastRead: noRead,
  backlog: noBacklog,
  backlogReadAt: -Infinity,
  mayPromote: true,
  isolation: noIsolation,
  spread: 1,
  ungroupedPlace: 0,
  expectsOrderedGroups: false
}

export function stepDispatch(state: DispatchState, event: DispatchEvent, moment: WorkerMoment): DispatchStep {
  const { phase, lastRead, isolation, spread } = state
  switch (event.kind) {
    case 'entries-added':
      return event.entries.some(entry => isDue(entry, lastRead.nextAt - 1))
        ? wake(withRead(state, { isComplete: false }))
        : { state, actions: [], request: null }
    case 'changes-missed':
      return wake(withRead(state, { isComplete: false }))
    case 'slot-freed':
      if (!event.mayWakeGroup) return wake(state)
      return after({ kind: 'forget-left-tickets' }, wake(withRead(state, { isComplete: false, mayMissTicket: true })))
    case 'suspect-ended':
      // The suspect may have outlasted its isolation, and another one may run alone by now.
      if (isolation.name !== 'alone' || isolation.until !== event.until) return wake(state)
      return wake({ ...state, isolation: afterSuspect(isolation.since, event.hasRun, moment.now) })
    case 'started':
      return proceed({ ...state, lastRead: noRead, backlog: noBacklog }, moment)
    case 'woken':
    case 'promoted':
      return proceed(state, moment)
    case 'front-read':
      assert(phase.name === 'reading-front', 'the front was not requested')
      return onFront(state, event.front, phase.limit, moment)
    case 'delayed-read':
      assert(phase.name === 'reading-delayed', 'the delayed jobs were not requested')
      return promoteOrChoose(
        { ...withDelayed(state, event.entries, phase.revision, moment), backlogReadAt: moment.now },
        phase.front,
        moment
      )
    case 'groups-read':
      assert(phase.name === 'reading-groups', 'no groups were requested')
      return onGroups(state, phase.round, event.states, moment)
    case 'claimed':
      if (event.hasAll) return proceed({ ...state, spread: Math.max(1, spread * spreadDecay) }, moment)
      // A claim also fails if a producer or an operator has changed the job or its group since the read. That is no
      // collision between workers, so the only worker of a queue keeps taking jobs in order.
      return spread === 1 ? ask(state, { kind: 'count-workers' }) : onFailedClaim(state, true, moment)
    case 'claimed-and-read':
      return proceed(withReadAhead(state, event.front, event.readMs, moment), moment)
    case 'workers-counted':
      return onFailedClaim(state, event.count > 1, moment)
  }
}

/** Decides what a worker does between two rounds. */
function proceed(state: DispatchState, moment: WorkerMoment): DispatchStep {
  const { ahead, freshUntil, isComplete, mayMissTicket, nextAt } = state.lastRead
  const { now, time, slots, isWatching } = moment
  if (state.isolation.name === 'alone') {
    const { since, until } = state.isolation
    if (now < until) return standAside(state, Math.min(until - now, clockCheckMs))
    return proceed({ ...state, isolation: afterSuspect(since, true, now) }, moment)
  }
  if (isWatching && isComplete && ahead?.due.length === 0 && time < nextAt) return sleepUntil(state, nextAt, moment)
  if (slots.free <= 0) return standAside(state, Infinity)
  const isFresh = now < freshUntil && !mayMissTicket
  if (ahead !== null && ahead.due.length > 0 && isFresh && state.spread === 1) return choose(state, ahead, moment)
  return readFront(state, moment)
}

function readFront(before: DispatchState, moment: WorkerMoment): DispatchStep {
  const { state, limit } = beginRead(before, moment)
  return ask(state, { kind: 'read-front', limit }, { name: 'reading-front', limit })
}

function beginRead(state: DispatchState, { now, slots }: WorkerMoment): { state: DispatchState; limit: number } {
  const { lastRead, spread } = state
  const inOrder = Math.max(candidatesMin, lastRead.ahead === null ? 2 * slots.free : roundsAhead * slots.concurrency)
  const wanted = spread === 1 ? inOrder : Math.ceil(slots.free * spread)
  // The ticket of a group without running jobs may stand behind those of all groups that have some.
  const limit = Math.min(candidatesMax, wanted + slots.countByGroup().size + 2 * lastRead.leftCount)
  return { state: withRead(state, { ...noRead, at: now, freshUntil: now + freshMs, free: slots.free }), limit }
}

/** Keeps a front that came with a claim if it has only jobs to claim. All other decisions need an ordinary read. */
function withReadAhead(state: DispatchState, read: QueueFront, readMs: number, moment: WorkerMoment): DispatchState {
  const { phase, lastRead } = state
  assert(phase.name === 'claiming-and-reading', 'the front was not requested')
  const front = dueFrontOf(read, phase.limit, moment.time, () => false)
  const due = front.due.filter(({ key }) => !phase.claimedKeys.has(key))
  if (!due.every(isClaimable) || due.some(leftBy(state, moment))) return state
  // The worker can use this read only once the claim has returned, so the grace period begins then. A claim normally
  // takes at most twice as long as a read, through a follower. A slower claim must not make an old read count as fresh.
  const freshUntil = Math.max(lastRead.freshUntil, Math.min(moment.now, lastRead.at + 2 * readMs) + graceMs)
  return withRead(state, { ahead: { ...front, due }, isComplete: false, readMs, freshUntil })
}

function onFront(before: DispatchState, read: QueueFront, limit: number, moment: WorkerMoment): DispatchStep {
  const { time, isWatching } = moment
  const isLeft = leftBy(before, moment)
  const front = dueFrontOf(read, limit, time, isLeft)
  const left = read.entries.filter(entry => isDue(entry, time) && isLeft(entry))
  const laterTimes = read.entries.filter(entry => !isDue(entry, time)).map(entry => entry.time)
  // If the longest read has nothing for this worker, another one would show no more.
  const hasSeenAll = front.due.length + left.length < limit || (front.due.length === 0 && limit === candidatesMax)
  const state = withRead(before, {
    readMs: moment.now - before.lastRead.at,
    ahead: front.due.every(isClaimable) ? front : null,
    isComplete: before.lastRead.isComplete && hasSeenAll,
    // No event says when the worker may take what it leaves to others, so it polls.
    nextAt: Math.min(left.length > 0 ? time + pauseMs : Infinity, ...laterTimes),
    leftCount: left.length
  })
  const step = front.due.length === 0 ? onNothingDue(state, read, moment) : onDue(state, read, front, limit, moment)
  return isWatching && left.length > 0 ? after({ kind: 'pass-on', entries: left }, step) : step
}

function onNothingDue(before: DispatchState, front: QueueFront, moment: WorkerMoment): DispatchStep {
  const state = { ...before, mayPromote: true }
  const { isComplete, leftCount, nextAt } = state.lastRead
  if (!isComplete) return proceed(state, moment)
  // There are no ordinary jobs, so the next suspect need not wait for them.
  if (moment.slots.isEmpty && isOrdinaryTime(state.isolation, moment.now))
    return after({ kind: 'forget-left-tickets' }, readFront({ ...state, isolation: noIsolation }, moment))
  // Only the worker that watches wakes up for a delayed job.
  const until = moment.isWatching || leftCount > 0 ? nextAt : Infinity
  return after({ kind: 'line-up', front }, sleepUntil(state, until, moment))
}

/** Brings the backlog up to date. If due entries fill a section of the front, more of them may stand behind it. */
function onDue(
  state: DispatchState,
  read: QueueFront,
  front: DueFront,
  limit: number,
  moment: WorkerMoment
): DispatchStep {
  const { entries, revision } = read
  const dueIn = (name: QueueSection): Candidate[] =>
    entries.filter(entry => entry.section === name && isDue(entry, moment.time))
  const [jobs, tickets] = [dueIn('scheduled'), dueIn('timedTicket')]
  if (jobs.length < limit && tickets.length < limit)
    return promoteOrChoose(withDelayed(state, { jobs, tickets }, revision, moment), front, moment)
  if (needsPromotion(state.backlog) && moment.now < state.backlogReadAt + freshMs)
    return promoteOrChoose(state, front, moment)
  return ask(state, { kind: 'read-delayed' }, { name: 'reading-delayed', front, revision })
}

function promoteOrChoose(state: DispatchState, front: DueFront, moment: WorkerMoment): DispatchStep {
  if (!state.mayPromote || !needsPromotion(state.backlog)) return choose({ ...state, mayPromote: true }, front, moment)
  const { batch, rest } = takePromotionBatch(state.backlog, moment.slots.free)
  return ask({ ...state, backlog: rest, mayPromote: false }, { kind: 'promote', batch })
}

function choose(state: DispatchState, front: DueFront, moment: WorkerMoment): DispatchStep {
  const { lastRead, backlog, ungroupedPlace, spread, isolation } = state
  // A slot that a group has freed during the read stays empty until the next round, in which the group can compete.
  const slots = lastRead.mayMissTicket ? lastRead.free : moment.slots.free
  // A worker that waits to run a suspect must choose the same one again, or it would have waited in vain.
  const randomPlace = spread === 1 || isolation.name === 'draining' ? null : moment.randomPlace
  const running = moment.slots.countByGroup()
  const round = beginRound({ front, backlog, slots, running, ungroupedPlace, randomPlace, time: moment.time })
  return continueRound(state, round, moment)
}

function onGroups(
  before: DispatchState,
  round: Round,
  states: readonly GroupState[],
  moment: WorkerMoment
): DispatchStep {
  const isLeft = leftBy(before, moment)
  const areOrdered = states.every(({ line }) => line.every(({ terms }) => terms.concurrency === 1))
  // Only the first read of a round is a fair sample: the second one may consist of the ordered groups alone.
  const state = round.reads === 0 ? { ...before, expectsOrderedGroups: areOrdered } : before
  const sufficient = states.filter(each => !needsLineWindow(each, isLeft))
  const groups = states.filter(each => needsLineWindow(each, isLeft)).map(({ group }) => group)
  const next = withGroupStates(round, sufficient, { backlog: state.backlog, time: moment.time, isLeft })
  if (groups.length === 0) return continueRound(state, next, moment)
  return ask(state, { kind: 'read-groups', groups, depth: lineWindow }, { name: 'reading-groups', round: next })
}

function continueRound(before: DispatchState, round: Round, moment: WorkerMoment): DispatchStep {
  const decision = decideRound(round, moment.time, moment.revision)
  if ('groups' in decision) {
    const depth = before.expectsOrderedGroups ? lineWindow : decision.depth
    return ask(before, { kind: 'read-groups', groups: decision.groups, depth }, { name: 'reading-groups', round })
  }
  const { plans, awaited, leftTickets: tickets, ungroupedPlace = before.ungroupedPlace } = decision
  const state = { ...before, backlog: withAwaitedLines(before.backlog, awaited) }
  const suspect = plans.find(({ selection }) => selection.jobs.some(isSuspect))
  const step =
    suspect === undefined ? claim({ ...state, ungroupedPlace }, plans, moment) : claimSuspect(state, suspect, moment)
  return tickets.length === 0 ? step : after({ kind: 'leave-tickets', tickets, until: moment.time + pauseMs }, step)
}

function claim(state: DispatchState, plans: readonly ClaimPlan[], moment: WorkerMoment): DispatchStep {
  const { ahead } = state.lastRead
  const taken = new Set(plans.flatMap(({ selection }) => selection.jobs))
  if (taken.size === 0) return ask(withRead(state, { ahead: null }), { kind: 'claim', plans })
  const rest = ahead && { ...ahead, due: ahead.due.filter(job => !taken.has(job)) }
  const claiming = { ...withRead(state, { ahead: rest }), isolation: beforeOrdinaryJobs(state.isolation) }
  if (!readsWithClaim(claiming, moment)) return ask(claiming, { kind: 'claim', plans })
  const { state: reading, limit } = beginRead(claiming, moment)
  const claimedKeys = new Set(Array.from(taken, ({ key }) => key))
  return ask(reading, { kind: 'claim', plans, readLimit: limit }, { name: 'claiming-and-reading', limit, claimedKeys })
}

/** Whether more jobs wait, and the next round would have to begin with a slow read of them. */
function readsWithClaim({ lastRead, spread }: DispatchState, { now, slots }: WorkerMoment): boolean {
  const { ahead, readMs, freshUntil, leftCount } = lastRead
  if (ahead === null || readMs < slowReadMs || spread > 1 || leftCount > 0) return false
  if (ahead.beyondJobs !== noJob && ahead.due.length < slots.concurrency) return true
  return ahead.due.length > 0 && now + 2 * readMs + graceMs >= freshUntil
}

/** Claims a job that must run alone (see `isolation.ts`), unless it has to wait. */
function claimSuspect(before: DispatchState, plan: ClaimPlan, moment: WorkerMoment): DispatchStep {
  const suspect = plan.selection.jobs[0]!
  if (waitsForOtherQueue(suspect, moment)) return readFront(before, moment)
  const isolation = beforeSuspect(before.isolation, suspect, moment)
  const state = { ...withRead(before, { ahead: null }), isolation }
  if (isolation.name !== 'alone') return standAside(state, pauseMs)
  return ask(state, { kind: 'claim-suspect', plan, until: isolation.until })
}

function onFailedClaim(state: DispatchState, isCollision: boolean, moment: WorkerMoment): DispatchStep {
  const spread = isCollision ? Math.min(spreadMax, 2 * state.spread) : state.spread
  return proceed({ ...withRead(state, { ahead: null }), spread }, moment)
}

/** Tells the entries that the worker passes over. A suspect is promoted even while it may not start. */
function leftBy({ isolation }: DispatchState, moment: WorkerMoment): WorkerMoment['isLeft'] {
  const mustWait = (suspect: Candidate): boolean =>
    isOrdinaryTime(isolation, moment.now) || waitsForOtherQueue(suspect, moment)
  return entry =>
    moment.isLeft(entry) || (isSuspect(entry) && !entry.key.startsWith(sections.scheduled.from) && mustWait(entry))
}

function withDelayed(
  state: DispatchState,
  entries: DelayedEntries,
  revision: number,
  moment: WorkerMoment
): DispatchState {
  return { ...state, backlog: refreshBacklog(state.backlog, entries, { revision, time: moment.time }, moment.isLeft) }
}

function withRead(state: DispatchState, changes: Partial<LastRead>): DispatchState {
  return { ...state, lastRead: { ...state.lastRead, ...changes } }
}

function sleepUntil(state: DispatchState, until: number, { time }: WorkerMoment): DispatchStep {
  return ask(state, { kind: 'sleep', ms: until === Infinity ? Infinity : Math.min(until - time, clockCheckMs) })
}

/** Leaves new jobs to other workers until a slot is freed, at most for `ms`. */
function standAside(state: DispatchState, ms: number): DispatchStep {
  return after({ kind: 'leave-line' }, ask(state, { kind: 'sleep', ms }))
}

function ask(state: DispatchState, request: DispatchRequest, phase: Phase = betweenRounds): DispatchStep {
  return { state: { ...state, phase }, actions: [], request }
}

/** The worker decides only when it has woken up, so the jobs that end in the same moment share one round. */
function wake(state: DispatchState): DispatchStep {
  return { state, actions: [{ kind: 'wake' }], request: null }
}

function after(action: DispatchAction, step: DispatchStep): DispatchStep {
  return { ...step, actions: [action, ...step.actions] }
}
