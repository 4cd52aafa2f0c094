// One round of a worker: it gathers what `chooseNextJobs` needs to know, and turns the choice into claims.
//
// A ticket shows only the highest priority that a job of its group may have, and the group may be unable to start any.
// So when the choice would give a slot to a ticket, the worker reads that group and repeats the choice with its real
// jobs. A round is a value, and the functions here only say what has to be read and written.
import { cmp } from '../../client/txn/comparisons.ts'
import { op } from '../../client/txn/operations.ts'
import { decodeText } from '../../client/values/encoding.ts'
import { emptyValue } from '../format/job-record.ts'
import { frontPriority, isTicketSection, orderOf, ranksPerMs } from '../format/queue-keys.ts'
import { type Candidate, type Selection, stepsPerTransaction } from '../store/job-table.ts'
import { type DueBacklog, mayFollowUnseen } from './due-backlog.ts'
import { type GroupState, lineWindow } from './group-state.ts'
import { type GroupOffer, jobsPerVisitMax, offerOf, planVisit, priorityOf } from './group-visit.ts'
import { type Contender, chooseNextJobs, noJob, type Offer } from './next-jobs.ts'
import { type DueFront, isClaimable } from './queue-front.ts'

export interface RoundParts {
  readonly front: DueFront
  readonly backlog: DueBacklog
  readonly slots: number
  readonly running: ReadonlyMap<string | null, number>
  /** The jobs without a group have no ticket. This is the place that their ticket would have among the others. */
  readonly ungroupedPlace: number
  /** Replaces the places of jobs and groups by random ones; null to keep their order. */
  readonly randomPlace: (() => number) | null
  /** Unix milliseconds. */
  readonly time: number
}

interface GroupEntrant extends Contender {
  readonly group: string
  readonly tickets: readonly Candidate[]
}

type Entrant =
  | (Contender & { readonly kind: 'ungrouped'; readonly jobs: readonly Candidate[] })
  | (GroupEntrant & { readonly kind: 'unread' })
  | (GroupEntrant & { readonly kind: 'read'; readonly state: GroupState; readonly offer: GroupOffer })
  /** Stands for groups whose tickets are behind the front that was read, or are not promoted yet. */
  | (Contender & { readonly kind: 'unseen' })

export interface Round {
  readonly slots: number
  /** The one that has waited longest comes first. */
  readonly entrants: readonly Entrant[]
  /** How often groups were read. */
  readonly reads: number
}

export interface GroupsRead {
  readonly groups: readonly string[]
  /** How many jobs of each line are read. */
  readonly depth: number
}

/** One step of a claim transaction. `entries` are the jobs or tickets that the worker skips if it is refused. */
export interface ClaimPlan {
  readonly entries: readonly Candidate[]
  readonly selection: Selection
}

export interface RoundResult {
  readonly plans: ClaimPlan[]
  /** The tickets of the groups whose next jobs the worker leaves to others. */
  readonly leftTickets: Candidate[]
  /** The lines that can start no further job before a promotion. */
  readonly awaited: Set<string | null>
  /** The new place of the jobs without a group, if they have got a slot. */
  ungroupedPlace?: number
}

/**
 * If the groups that were read can start nothing, the worker reads further ones. After this many reads it claims what
 * it has found, and continues in the next round.
 */
const readsMax = 5

export function beginRound(parts: RoundParts): Round {
  const { front, backlog, slots, running, ungroupedPlace, randomPlace } = parts
  const ticketsOf = new Map<string, Candidate[]>()
  for (const ticket of front.due.filter(({ section }) => isTicketSection(section)))
    ticketsOf.set(ticket.id, [...(ticketsOf.get(ticket.id) ?? []), ticket])
  const unread = (group: string, tickets: readonly Candidate[]): Entrant => {
    const bound = Math.max(firstPriority(backlog.lines.get(group)), ...tickets.map(priorityOf))
    return { kind: 'unread', group, tickets, offer: upTo(bound), running: running.get(group) ?? 0 }
  }
  const placeOfEntrant = (entrant: Entrant): number =>
    'tickets' in entrant
      ? Math.min(...entrant.tickets.map(({ time, key }) => placeOf(time, orderOf(key))))
      : ungroupedPlace
  const withTicket = Array.from(ticketsOf, ([group, tickets]) => unread(group, tickets))
  const entrants: Entrant[] = [
    ...sortedBy([ungroupedEntrant(parts), ...withTicket], randomPlace ?? placeOfEntrant),
    // If the groups behind the front could pass all that were read, the worker would never get to them.
    { kind: 'unseen', offer: upTo(front.beyondTickets), running: Math.min(...withTicket.map(each => each.running)) },
    { kind: 'unseen', offer: upTo(firstPriority(backlog.tickets)), running: 0, slotsWanted: backlog.tickets.length },
    // A group that has only unpromoted jobs has no ticket yet.
    ...[...backlog.lines.keys()].flatMap(name =>
      typeof name !== 'string' || ticketsOf.has(name) ? [] : unread(name, [])
    )
  ]
  return { slots, entrants, reads: 0 }
}

/** Chooses the jobs, or names the groups that must be read before that is possible. */
export function decideRound(round: Round, time: number, revision: number): GroupsRead | RoundResult {
  const counts = chooseNextJobs(round.slots, round.entrants)
  const mustRead = round.reads < readsMax && [...counts.keys()].some(({ kind }) => kind === 'unread')
  return mustRead ? nextRead(round, counts) : resultOf(round, counts, time, revision)
}

/** Replaces what the tickets of these groups have promised by what the groups can really start. */
export function withGroupStates(
  round: Round,
  states: readonly GroupState[],
  { backlog, time, isLeft }: Pick<RoundParts, 'backlog' | 'time'> & { readonly isLeft: (job: Candidate) => boolean }
): Round {
  const byGroup = new Map(states.map(state => [state.group, state]))
  const view = { now: time, isLeft, mayFollowUnseen: (job: Candidate) => mayFollowUnseen(backlog, job) }
  const entrants = round.entrants.map((entrant): Entrant => {
    if (!('group' in entrant && byGroup.has(entrant.group))) return entrant
    const state = byGroup.get(entrant.group)!
    const unpromoted = backlog.lines.get(state.group) ?? []
    const offer = offerOf(state, { ...view, unpromoted: unpromoted[0] })
    const slotsWanted = state.isCut ? Infinity : state.line.length + unpromoted.length
    return { ...entrant, kind: 'read', state, offer, slotsWanted }
  })
  return { ...round, entrants, reads: round.reads + 1 }
}

/** Whether `lineWindow` jobs of a group must be read, because its jobs are sorted again or some may be skipped. */
export function needsLineWindow({ line, isCut }: GroupState, isLeft: (job: Candidate) => boolean): boolean {
  return (
    isCut &&
    line.length < lineWindow &&
    line.some(job => job.terms.concurrency === 1 || job.terms.isRun === true || isLeft(job))
  )
}

/** If a delayed job is due but not promoted yet, the offer ends where it belongs, so that no other job overtakes it. */
function ungroupedEntrant({ front, backlog, running, randomPlace, time }: RoundParts): Entrant {
  const unpromoted = backlog.lines.get(null) ?? []
  const [first] = unpromoted
  const claimable = front.due.filter(isClaimable)
  const jobs = sortedBy(claimable, randomPlace ?? (job => Math.min(job.time, time)))
    .filter(job => first === undefined || (job.priority - priorityOf(first) || first.time - job.time) >= 0)
    .filter(({ priority }) => priority >= front.beyondJobs)
    .toSorted((a, b) => b.priority - a.priority)
  const beyond = Math.max(firstPriority(unpromoted), front.beyondJobs)
  const offer = { priorities: jobs.map(({ priority }) => priority), beyond }
  const slotsWanted = front.beyondJobs === noJob ? claimable.length + unpromoted.length : Infinity
  return { kind: 'ungrouped', jobs, offer, slotsWanted, running: running.get(null) ?? 0 }
}

/**
 * Reads the groups that have got slots, and all with an unranked ticket, because their priority could be the highest.
 * If the first read has not filled the slots, the following ones include the most urgent of the other groups too.
 */
function nextRead({ entrants, reads }: Round, counts: ReadonlyMap<Entrant, number>): GroupsRead {
  const further = reads === 0 ? 0 : stepsPerTransaction
  const wanted = entrants
    .filter(entrant => entrant.kind === 'unread')
    .toSorted((a, b) => b.offer.beyond - a.offer.beyond)
    .filter((entrant, at) => counts.has(entrant) || entrant.offer.beyond === frontPriority || at < further)
  const share = Math.max(...wanted.map(entrant => counts.get(entrant) ?? 0))
  return { groups: wanted.map(({ group }) => group), depth: Math.min(share, jobsPerVisitMax) + 1 }
}

function resultOf(
  { entrants }: Round,
  counts: ReadonlyMap<Entrant, number>,
  time: number,
  revision: number
): RoundResult {
  const result: RoundResult = { plans: [], leftTickets: [], awaited: new Set() }
  const orders = new Map([...counts.keys()].map((entrant, at) => [entrant, at + 1]))
  for (const entrant of entrants) {
    const [count, order] = [counts.get(entrant) ?? 0, orders.get(entrant) ?? 0]
    if (entrant.kind === 'ungrouped') {
      const taken = entrant.jobs.slice(0, count)
      result.plans.push(...taken.map(job => ({ entries: [job], selection: { jobs: [job] } })))
      if (taken.length > 0) result.ungroupedPlace = placeOf(revision, order)
      if (taken.length < count) result.awaited.add(null)
    } else if (entrant.kind === 'read') {
      const { group, state, offer, tickets } = entrant
      const selection = planVisit(state, offer.jobs.slice(0, count), { time, revision, order })
      if (selection !== null) result.plans.push({ entries: tickets, selection })
      const validTicket = decodeText(state.status?.value ?? emptyValue)
      result.plans.push(...tickets.filter(({ key }) => key !== validTicket).map(removalOf))
      if (offer.awaitsPromotion) result.awaited.add(group)
      if (offer.isLeft) result.leftTickets.push(...tickets)
    }
  }
  return result
}

/** Deletes a ticket that a more urgent one has replaced. */
function removalOf(ticket: Candidate): ClaimPlan {
  const conditions = [cmp(ticket.key).modRevision.eq(ticket.modRevision)]
  return { entries: [ticket], selection: { jobs: [], conditions, operations: [op.delete(ticket.key)], keys: 2 } }
}

/** The offer of a group whose jobs are unknown. */
function upTo(priority: number): Offer {
  return { priorities: [], beyond: priority }
}

function firstPriority([first]: readonly Candidate[] = []): number {
  return first === undefined ? noJob : priorityOf(first)
}

/** The rank of a ticket without its priority, as one number. */
function placeOf(revision: number, order: number): number {
  return revision * ranksPerMs + order
}

function sortedBy<Item>(items: readonly Item[], placeOfItem: (item: Item) => number): Item[] {
  return items
    .map(item => ({ item, place: placeOfItem(item) }))
    .toSorted((a, b) => a.place - b.place)
    .map(({ item }) => item)
}
