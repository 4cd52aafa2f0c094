// Plans a worker's visit to a group, which is one transaction that claims jobs of the group and replaces its ticket.
//
// `offerOf` computes which jobs the group's limits allow to start. When the worker has chosen among them, `planVisit`
// computes the writes. `group-tickets.ts` explains tickets and the states of a group.
//
// Invariants:
// - Only a visit starts jobs of a group. It requires that the group's status key is unchanged since the read, and it
//   changes that key. Of two concurrent visits only one succeeds, so together they cannot exceed a limit.
// - A job may be added or end between the read and the commit. That does not make the visit fail. Instead, the
//   transaction checks for such a change before it leaves the group without a ticket or lowers the ticket's priority,
//   and issues a ticket if it finds one. So a group that can start a job is never forgotten.

import type { Entry } from '../../client/results.ts'
import { type Comparison, cmp } from '../../client/txn/comparisons.ts'
import { op } from '../../client/txn/operations.ts'
import { decodeText, encodeText } from '../../client/values/encoding.ts'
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
import { concurrencyMax } from '../queue-options.ts'
import { type Candidate, isSetAside, type Selection } from '../store/job-table.ts'
import { type GroupState, underSettings } from './group-state.ts'
import { isSuspect } from './isolation.ts'
import { noJob, type Offer } from './next-jobs.ts'

/** What a group can start now. */
export interface GroupOffer extends Offer {
  readonly jobs: readonly Candidate[]
  /** The worker leaves the next jobs of the group to other workers, or to a later time. */
  readonly isLeft: boolean
  /** The next job of the group is a delayed one that is due, and the worker must promote it first. */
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
/** The most keys that a visit needs to replace the ticket, not counting those of the active jobs. */
const decisionKeys = 18

/**
 * The priority with which a job competes for a slot. The key of a retry in an ordered group has `frontPriority`, to
 * keep it first in its line, so its real priority is stored in its terms.
 */
export function priorityOf({ terms, priority }: Candidate): number {
  return terms.priority ?? priority
}

/** Walks along the line of a group, and collects the jobs that its limits allow to start now. */
export function offerOf(state: GroupState, view: VisitView): GroupOffer {
  const { status, line, isCut, running, settings } = state
  const limits = new GroupLimiter(state, view.now)
  const unpromoted = view.unpromoted && underSettings(view.unpromoted, settings)
  // The schedules that are running. A claim's key does not show whether an id such as `sync@7` is that of a schedule or
  // of a dead run of `sync`, so the set gets both names.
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
    // A job that must run alone is not claimed together with others. And if only a part of the line was read, one job
    // of that part must remain, because `planVisit` would otherwise conclude that the line is empty.
    const isCrowded = jobs.length > 0 && (isSuspect(job) || isSuspect(jobs[0]!))
    if (isCrowded || jobs.length === jobsPerVisitMax || (isCut && jobs.length === line.length - 1)) return offer(job)
    jobs.push(job)
    limits.start(job)
    if (job.terms.isRun === true) runs.add(scheduleOf(job))
  }
  return offer()
}

/** Computes the transaction that claims these jobs and replaces the group's ticket. Null if nothing would change. */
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
  // A producer writes no ticket if the existing one is urgent enough for its job. So the priority of the ticket may be
  // lowered only if no more urgent job has been added since the read.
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
  /** Whether the group waits for the retry of a failed job. A `concurrency` above 1 from `setLimits` ends that wait. */
  readonly isHeld: boolean
  readonly #state: GroupState
  readonly #now: number
  /** How many of the active jobs wait for room in a quota, and so do not count unless the group is ordered. */
  readonly #setAside: number
  #active: number

  constructor(state: GroupState, now: number) {
    this.starts = new RecentStarts(state.rate)
    this.isHeld = state.holder !== null && (state.settings.concurrency ?? 1) === 1
    this.#state = state
    this.#now = now
    this.#active = state.running.length
    // A group may have more claims than were read, and those may all be running.
    this.#setAside = this.#active < concurrencyMax ? state.running.filter(isSetAside).length : 0
  }

  isFull({ key, terms }: Candidate): boolean {
    const { concurrency = Infinity } = terms
    if (this.isHeld && this.#state.holder!.key !== key) return true
    return this.#active - (concurrency === 1 ? 0 : this.#setAside) >= concurrency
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
