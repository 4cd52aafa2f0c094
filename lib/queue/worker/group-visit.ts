// The visit of a group: which of its jobs may start, and the writes that claim them and decide when the group is next.
// `group-tickets.ts` has the states of a group.
//
// Invariants:
// - Only visits start jobs of a group. Each requires and changes the `turn/` key, so its counts are never too low.
// - A visit closes a group, lets it rest or lowers its ticket only under a condition that is checked at its commit. So
//   visits do not conflict with producers or completions, and lose no wake.
import { decodeText, encodeText } from '../../client/encoding.ts'
import type { Entry } from '../../client/results.ts'
import { type Comparison, cmp } from '../../client/txn/comparisons.ts'
import { op } from '../../client/txn/operations.ts'
import { issueTicket, issueTimedTicket, pausedTicketTime, restMark, ticketKey } from '../format/group-tickets.ts'
import {
  frontPriority,
  isTicketSection,
  linePrefix,
  orderOf,
  parseClaimKey,
  parseWaiting,
  rankPrefix,
  rateKey,
  type Stamp,
  sectionOf,
  statusKey,
  type Waiting
} from '../format/queue-keys.ts'
import { RecentStarts } from '../format/recent-starts.ts'
import { scheduleOfDeadRun } from '../format/schedule-times.ts'
import { when } from '../format/steps.ts'
import type { Candidate, Selection } from '../store/job-table.ts'
import { type GroupState, underSettings } from './group-state.ts'
import { isSuspect } from './isolation.ts'
import { noJob, type Offer } from './next-jobs.ts'

/** What a group can start now. */
export interface GroupOffer extends Offer {
  readonly jobs: readonly Candidate[]
  /** The worker leaves the next jobs of the group to other workers, or to a later time. */
  readonly isLeft: boolean
  /** Only a promotion can give the group its next job. */
  readonly awaitsPromotion: boolean
}

/** What a worker knows beyond the keys of a group. */
export interface VisitView {
  /** Unix milliseconds. */
  readonly now: number
  /** The first job of the group that is due and not promoted yet. */
  readonly unpromoted: Candidate | undefined
  /** Whether a job that the worker has not seen may have become due before this one. */
  mayFollowUnseen(job: Candidate): boolean
  isLeft(job: Candidate): boolean
}

/** This many claims fit into one command even with the longest keys. */
export const jobsPerVisitMax = 32
/** The keys that the decision of a visit names, besides those of the active jobs. */
const decisionKeys = 18

/** The retry of an ordered group stands at the front of its line, but competes with its own priority. */
export function priorityOf({ terms, priority }: Candidate): number {
  return terms.priority ?? priority
}

export function offerOf(state: GroupState, view: VisitView): GroupOffer {
  const { status, line, isCut, running, settings } = state
  const limits = new GroupLimiter(state, view.now)
  const unpromoted = view.unpromoted && underSettings(view.unpromoted, settings)
  // A claim does not say whether its job is a schedule or a dead run, so it counts as both.
  const runs = new Set(running.map(({ key }) => parseClaimKey(key).id).flatMap(id => [id, scheduleOfDeadRun(id)]))
  const jobs: Candidate[] = []
  let isLeft = false
  const offer = (next?: Candidate, awaitsPromotion = false): GroupOffer => {
    const beyond = next === undefined ? noJob : priorityOf(next)
    return {
      jobs,
      priorities: jobs.map(priorityOf),
      beyond,
      isLeft: isLeft && jobs.length === 0 && next === undefined,
      awaitsPromotion
    }
  }
  for (const job of withJob(line, unpromoted, isCut)) {
    if (!limits.mayStart(job)) break
    if (job === unpromoted) return offer(job, true)
    // A group without a valid ticket gets one when its timed ticket or its delayed job is promoted.
    if (ticketOf(status) === null) return offer(unpromoted, unpromoted !== undefined)
    const isOrdered = job.terms.concurrency === 1
    if (isOrdered && job.priority !== frontPriority && view.mayFollowUnseen(job)) break
    if (view.isLeft(job) || (job.terms.isRun === true && runs.has(scheduleOf(job)))) {
      isLeft = true
      if (isOrdered) break
      continue
    }
    // A job that must run alone gets a visit of its own, and the last job that was read must stay to decide the ticket.
    const isCrowded = jobs.length > 0 && (isSuspect(job) || isSuspect(jobs[0]!))
    if (isCrowded || jobs.length === jobsPerVisitMax || (isCut && jobs.length === line.length - 1)) return offer(job)
    jobs.push(job)
    limits.start(job)
    if (job.terms.isRun === true) runs.add(scheduleOf(job))
  }
  return offer()
}

/** Claims these jobs, and decides when the group is next. Null if there is nothing to write. */
export function planVisit(state: GroupState, jobs: readonly Candidate[], stamp: Stamp): Selection | null {
  const { group, revision, status, line, running, holder } = state
  const ticket = ticketOf(status)
  if (ticket === null) return null
  const limits = new GroupLimiter(state, stamp.time)
  for (const job of jobs) limits.start(job)
  const rest = line.filter(job => !jobs.includes(job))
  const [next] = rest
  const priority = next === undefined ? ticket.priority : Math.max(...rest.map(priorityOf))
  const keepsPlace = jobs.length === 0 && next !== undefined && limits.mayStart(next)
  if (keepsPlace && priority === ticket.priority) return null

  // The new ticket must not be the old one, which this visit deletes.
  const later = { ...stamp, revision: Math.max(stamp.revision ?? 0, ticket.time + 1) }
  const again = issueTicket(
    group,
    priority,
    keepsPlace ? { ...stamp, revision: ticket.time, order: ticket.order } : later
  )
  const isAsRead = (rank: string): Comparison<never> =>
    cmp({ from: linePrefix(group), to: linePrefix(group) + rank }).modRevision.lt(revision + 1)
  const hasShortened = next !== undefined && limits.starts.shortenFor(next.terms, stamp.time)
  let decision = again
  if (next === undefined) decision = [when([isAsRead('~')], [op.delete(statusKey(group))], again)]
  else if (state.settings.isPaused === true) decision = issueTimedTicket(group, priority, pausedTicketTime(stamp.time))
  else if (limits.isFull(next)) {
    const stillFull = (limits.isHeld ? [holder!] : running).map(each => cmp(each.key).modRevision.eq(each.modRevision))
    decision = [
      when(stillFull, [op.put(statusKey(group), encodeText(restMark + ticketKey(group, priority, later)))], again)
    ]
  } else if (!limits.mayStart(next))
    decision = issueTimedTicket(group, priority, limits.starts.allowedAt(next.terms, stamp.time))
  // A producer may have relied on the old ticket for a job that is more urgent than the new one.
  if (priority < ticket.priority)
    decision = [when([isAsRead(rankPrefix(priority))], decision, issueTicket(group, ticket.priority, later))]
  const operations = [op.delete(ticket.key), ...decision]
  if (hasShortened || jobs.some(({ terms }) => terms.rateMax !== undefined)) {
    const { value, ttl } = limits.starts.encode(stamp.time)
    operations.push(op.put(rateKey(group), value, { ttl }))
  }
  const conditions = [cmp(statusKey(group)).modRevision.eq(status!.modRevision)]
  return { jobs, group, conditions, operations, keys: decisionKeys + running.length }
}

function scheduleOf({ id, terms }: Candidate): string {
  return terms.isDeadRun === true ? scheduleOfDeadRun(id) : id
}

/** The valid ticket of a group; null if it is closed, rests, or waits for a time. */
function ticketOf(
  status: Entry<Uint8Array> | null
): (Waiting & { readonly key: string; readonly order: number }) | null {
  const key = status === null ? '' : decodeText(status.value)
  return isTicketSection(sectionOf(key)) ? { key, order: orderOf(key), ...parseWaiting(key) } : null
}

/** Puts a delayed job where its promotion would put it, unless that is behind the part of the line that was read. */
function withJob(line: readonly Candidate[], job: Candidate | undefined, isCut: boolean): readonly Candidate[] {
  if (job === undefined || line.some(({ id }) => id === job.id)) return line
  const priority = job.terms.holds === undefined ? priorityOf(job) : frontPriority
  const at = line.findIndex(other => (priority - other.priority || other.time - job.time) > 0)
  return at >= 0 ? line.toSpliced(at, 0, job) : isCut ? line : [...line, job]
}

/** The limits of a group, while a visit starts its jobs. */
class GroupLimiter {
  readonly starts: RecentStarts
  /** The group waits for a delayed retry. It does not once an operator has allowed it more than one job. */
  readonly isHeld: boolean
  readonly #state: GroupState
  readonly #now: number
  #active: number

  constructor(state: GroupState, now: number) {
    this.starts = new RecentStarts(state.rate)
    this.isHeld = state.holder !== null && (state.settings.concurrency ?? 1) === 1
    this.#state = state
    this.#now = now
    this.#active = state.running.length
  }

  isFull({ key, terms }: Candidate): boolean {
    return (this.isHeld && this.#state.holder!.key !== key) || this.#active >= (terms.concurrency ?? Infinity)
  }

  mayStart(job: Candidate): boolean {
    return (
      this.#state.settings.isPaused !== true &&
      !this.isFull(job) &&
      this.starts.allowedAt(job.terms, this.#now) <= this.#now
    )
  }

  start({ terms }: Candidate): void {
    this.#active++
    this.starts.add(terms, this.#now)
  }
}
