// One round of a worker: it gathers what `chooseNextJobs` needs to know, and turns the choice into claims.
//
// A ticket shows only the highest priority that a job of its group may have, and the group may be unable to start any.
// So when the choice would give a slot to a ticket, the worker reads that group and repeats the choice with its real
// jobs.
import { decodeText } from '../../client/encoding.ts'
import { cmp } from '../../client/txn/comparisons.ts'
import { op } from '../../client/txn/operations.ts'
import { emptyValue } from '../format/job-record.ts'
import { frontPriority } from '../format/queue-keys.ts'
import { type Candidate, type Selection, stepsPerTransaction } from '../store/job-table.ts'
import type { DueBacklog } from './due-backlog.ts'
import { type GroupState, lineWindow, readGroups } from './group-state.ts'
import { type GroupOffer, jobsPerVisitMax, offerOf, planVisit, priorityOf } from './group-visit.ts'
import { type Choice, type Contender, chooseNextJobs, noJob, type Offer } from './next-jobs.ts'
import { pauseMs, type WorkerContext } from './worker-context.ts'

/** One step of a claim transaction. `entries` are the jobs or tickets that the worker skips if it is refused. */
export interface ClaimPlan {
  readonly entries: readonly Candidate[]
  readonly selection: Selection
}

export interface RoundParts {
  readonly context: WorkerContext
  readonly backlog: DueBacklog
  readonly slots: number
  /** The jobs without a group that are due: by priority, and then in the order in which they start. */
  readonly ungrouped: readonly Candidate[]
  /** The tickets of the groups, with the one that has waited longest first. */
  readonly tickets: readonly Candidate[]
  /** The highest priority of the tickets that the front does not have; `noJob` if it has all. */
  readonly unreadPriority: number
  readonly isGroupNext: boolean
  readonly isLeft: (job: Candidate) => boolean
}

export interface Round {
  readonly plans: readonly ClaimPlan[]
  /** How many of the jobs without a group the plans have. */
  readonly ungrouped: number
  readonly isGroupNext: boolean
}

/**
 * If the groups that were read can start nothing, the worker reads further ones. After this many reads it claims what
 * it has found, and continues in the next round.
 */
const readsMax = 4

export async function planRound(parts: RoundParts): Promise<Round> {
  const { context, backlog, slots, isGroupNext } = parts
  const { jobs, left } = context
  const ungrouped = ungroupedOffer(parts)
  const ticketsOf = new Map<string, Candidate[]>()
  for (const ticket of parts.tickets) ticketsOf.set(ticket.id, [...(ticketsOf.get(ticket.id) ?? []), ticket])
  const bounds = boundsOf(parts, ticketsOf)
  const states = new Map<string, GroupState>()
  const offers = new Map<string | null, GroupOffer>()
  let choice: Choice
  for (let reads = 0; ; reads++) {
    const contenders = bounds.map(each => ({ ...each, offer: offers.get(each.group) }))
    choice = chooseNextJobs({ slots, ungrouped, contenders, isGroupNext })
    const { at, slots: slotsLeft = 0 } = choice.stop ?? {}
    if (at == null || at.group === null || at.offer !== undefined || reads === readsMax) break
    const rivals = ungrouped.priorities.slice(choice.ungrouped).filter(priority => priority === at.bound).length
    const wanted = slotsLeft - Math.min(rivals, slotsLeft >> 1)
    const groups = groupsToRead(
      contenders,
      at,
      reads === 0 ? wanted : Math.max(wanted, stepsPerTransaction),
      reads === 0
    )
    for (const group of groups)
      offers.set(group, { jobs: [], priorities: [], beyond: noJob, isLeft: false, awaitsPromotion: false })
    for (const [state, offer] of await readOffers(parts, groups, Math.ceil(wanted / groups.length))) {
      states.set(state.group, state)
      offers.set(state.group, offer)
    }
  }
  if (choice.stop?.at === null) backlog.noteAwaited(null)
  const stamp = jobs.stamp()
  const places = new Map([...choice.jobsByGroup.keys()].map((group, at) => [group, at + 1]))
  const plans = parts.ungrouped
    .slice(0, choice.ungrouped)
    .map((job): ClaimPlan => ({ entries: [job], selection: { jobs: [job] } }))
  for (const [group, state] of states) {
    const [offer, entries] = [offers.get(group)!, ticketsOf.get(group) ?? []]
    const taken = offer.jobs.slice(0, choice.jobsByGroup.get(group) ?? 0)
    if (offer.awaitsPromotion) backlog.noteAwaited(group)
    if (offer.isLeft) for (const ticket of entries) left.leaveTicket(ticket, stamp.time + pauseMs)
    const selection = planVisit(state, taken, { ...stamp, order: places.get(group) ?? 0 })
    if (selection !== null) plans.push({ entries, selection })
    plans.push(...entries.filter(({ key }) => key !== decodeText(state.status?.value ?? emptyValue)).map(removalOf))
  }
  return { plans, ungrouped: choice.ungrouped, isGroupNext: choice.isGroupNext }
}

/**
 * Offers the jobs without a group. If a delayed job is due but not promoted yet, the offer ends where that job belongs,
 * so that no other job overtakes it.
 */
function ungroupedOffer({ ungrouped, backlog }: RoundParts): Offer {
  const first = backlog.firstOf(null)
  const beyond = first === undefined ? noJob : priorityOf(first)
  const before = ungrouped.filter(job => first === undefined || (job.priority - beyond || first.time - job.time) >= 0)
  return { priorities: before.map(({ priority }) => priority), beyond }
}

/**
 * Lists the groups, each with the highest priority that its jobs may have. Groups that have only unpromoted jobs have
 * no ticket yet, and come last.
 */
function boundsOf(
  { backlog, unreadPriority }: RoundParts,
  ticketsOf: ReadonlyMap<string, readonly Candidate[]>
): Contender[] {
  const boundOf = (group: string): Contender => {
    const first = backlog.firstOf(group)
    return {
      group,
      bound: Math.max(first === undefined ? noJob : priorityOf(first), ...(ticketsOf.get(group) ?? []).map(priorityOf))
    }
  }
  const unread = { group: null, bound: Math.max(unreadPriority, backlog.ticketPriority) }
  return [
    ...[...ticketsOf.keys()].map(boundOf),
    unread,
    ...backlog.groups.filter(group => !ticketsOf.has(group)).map(boundOf)
  ]
}

/**
 * Returns the groups that would get the next `count` slots. It includes all groups with an unranked ticket, because
 * their priority is unknown and could be the highest.
 */
function groupsToRead(contenders: readonly Contender[], next: Contender, count: number, isNarrow: boolean): string[] {
  const unread = contenders.filter(
    ({ group, bound, offer }) => group !== null && offer === undefined && (!isNarrow || bound === next.bound)
  )
  const unranked = unread.filter(({ bound }) => bound === frontPriority).length
  return unread
    .toSorted((a, b) => b.bound - a.bound)
    .slice(0, Math.max(count, unranked))
    .map(({ group }) => group!)
}

/**
 * Reads groups and computes their offers. It is usually enough to read `share` jobs of a group, which is the number of
 * slots that it may get. If its jobs must be sorted again, or some may be skipped, `lineWindow` jobs are read.
 */
async function readOffers(
  parts: RoundParts,
  groups: readonly string[],
  share: number
): Promise<(readonly [GroupState, GroupOffer])[]> {
  const { context, backlog, isLeft } = parts
  const { jobs } = context
  const mayFollowUnseen = (job: Candidate): boolean => backlog.mayFollowUnseen(job)
  const needsWindow = ({ line, isCut }: GroupState): boolean =>
    isCut &&
    line.length < lineWindow &&
    line.some(job => job.terms.concurrency === 1 || job.terms.isRun === true || isLeft(job))
  const first = await readGroups(
    jobs,
    groups,
    context.hasOrderedGroups ? lineWindow : Math.min(share, jobsPerVisitMax) + 1
  )
  const again = await readGroups(
    jobs,
    first.filter(needsWindow).map(({ group }) => group),
    lineWindow
  )
  const states = [...first.filter(state => !needsWindow(state)), ...again]
  context.hasOrderedGroups = states.every(({ line }) => line.every(({ terms }) => terms.concurrency === 1))
  context.hasSeenSettings ||= states.some(({ settings }) => settings.concurrency !== undefined)
  const now = jobs.now()
  return states.map(state => [
    state,
    offerOf(state, { now, unpromoted: backlog.firstOf(state.group), mayFollowUnseen, isLeft })
  ])
}

/** Deletes a ticket that a more urgent one has replaced. */
function removalOf(ticket: Candidate): ClaimPlan {
  const conditions = [cmp(ticket.key).modRevision.eq(ticket.modRevision)]
  return { entries: [ticket], selection: { jobs: [], conditions, operations: [op.delete(ticket.key)], keys: 2 } }
}
