// The turn of a group: a worker takes its ticket, claims the jobs that its limits allow, and decides when it is next.
//
//            add                     full or held
//   closed ───────► has a ticket ───────────────────► rests
//      ▲              │  ▲   ▲                          │
//      └──line empty──┘  │   └──── a job of it ends ────┘
//                        └── has a timed ticket, while its rate is used up
//
// Workers read tickets and never search the lines, so a job costs the same however many jobs and groups wait, and a
// group that may start nothing is in nobody's way. A new ticket goes to the end of its lane: groups take turns.
//
// Invariants:
// - A group whose line has a job has a valid ticket, or rests while a claim or a delayed retry of it exists. Each step
//   that adds to the line or ends one of those wakes the group. A turn closes it, or lets it rest, only under a
//   condition that is checked at its commit. So turns do not conflict with producers or completions, and lose no wake.
// - Only turns start jobs of a group. Each requires and changes the `turn/` key, so its counts are never too low.
import { decodeText, encodeText } from '../../client/encoding.ts'
import type { Entry } from '../../client/results.ts'
import { cmp } from '../../client/txn/comparisons.ts'
import { op } from '../../client/txn/operations.ts'
import { issueTicket, type Operation, restMark, when } from '../format/job-moves.ts'
import { encodeTerms, type GroupLimits } from '../format/job-record.ts'
import {
  dueTimeOf,
  heldKey,
  lanes,
  linePrefix,
  rateKey,
  restKey,
  runningPrefix,
  type Stamp,
  turnKey
} from '../format/queue-keys.ts'
import { RecentStarts } from '../format/recent-starts.ts'
import { concurrencyMax } from '../queue-options.ts'
import { type Candidate, type JobTable, jobsPerTransaction, type Selection } from '../store/job-table.ts'
import { candidateOf, type HeadEntry } from './queue-head.ts'

/** A group at one revision. */
interface GroupState {
  readonly ticket: HeadEntry
  /** Null if a more urgent ticket has replaced this one. */
  readonly turn: Entry<Uint8Array> | null
  /** The first jobs of its line, in the order in which they start. */
  readonly line: readonly Candidate[]
  readonly running: readonly Entry<null>[]
  /** The delayed retry that it waits for. */
  readonly holder: Entry<Uint8Array> | null
  readonly starts: RecentStarts
}

/**
 * The clocks of producers order the keys of a line. This many first keys are ordered again by their commits, so clocks
 * may differ by the time in which a group gets that many jobs.
 */
const lineWindow = 64

export async function readGroup({ store }: JobTable, ticket: HeadEntry): Promise<GroupState> {
  const { id: group, revision: atRevision } = ticket
  const [[turn = null, held = null, rate = null], line, running] = await Promise.all([
    store.getMany([turnKey(group), heldKey(group), rateKey(group)], { atRevision }),
    store.range({ prefix: linePrefix(group), limit: lineWindow, atRevision }).toArray(),
    store.range({ prefix: runningPrefix(group), limit: concurrencyMax, keysOnly: true, atRevision }).toArray()
  ])
  return {
    ticket,
    turn: turn !== null && decodeText(turn.value) === ticket.key ? turn : null,
    line: line.map(candidateOf).toSorted((a, b) => b.priority - a.priority || a.modRevision - b.modRevision),
    running,
    // A client of 0.2.1 removes a job without its `held/` key.
    holder: held === null ? null : await store.get(held.value, { atRevision }),
    starts: new RecentStarts(rate?.value)
  }
}

/**
 * Decides a turn. Null if this worker should leave it to another one.
 *
 * @param wanted - The most jobs to claim.
 * @param isLeft - Whether this worker leaves a job to others.
 */
export function planTurn(
  { ticket, turn, line, running, holder, starts }: GroupState,
  wanted: number,
  isLeft: (job: Candidate) => boolean,
  stamp: Stamp
): Selection | null {
  const group = ticket.id
  const isUnchanged = cmp(ticket.key).modRevision.eq(ticket.modRevision)
  if (turn === null) return { jobs: [], conditions: [isUnchanged], operations: [op.delete(ticket.key)] }
  const jobs: Candidate[] = []
  const isFull = ({ concurrency = Infinity }: GroupLimits): boolean =>
    holder !== null || running.length + jobs.length >= concurrency
  const mayStart = ({ terms }: Candidate): boolean =>
    !isFull(terms) && starts.allowedAt(terms, stamp.time) <= stamp.time
  for (const job of line) {
    // A job that must run alone gets a turn of its own.
    const isCrowded = jobs.length > 0 && Boolean(job.terms.losses ?? jobs[0]!.terms.losses)
    if (jobs.length === Math.min(wanted, jobsPerTransaction) || isCrowded || !mayStart(job)) break
    if (!isLeft(job)) {
      jobs.push(job)
      starts.add(job.terms, stamp.time)
    } else if (job.terms.concurrency === 1) break
  }
  const next = line.find(job => !jobs.includes(job))
  if (jobs.length === 0 && next !== undefined && mayStart(next)) return null

  // The new ticket must not be the old one, which this turn deletes.
  const later = stamp.revision === ticket.time ? { ...stamp, revision: ticket.time + 1 } : stamp
  const again = issueTicket(group, (next ?? ticket).priority, later)
  const operations: Operation[] = [op.delete(ticket.key)]
  // The turn has read fewer jobs than the window and claims them all, so only a later one can be left.
  const isEmpty = cmp({ prefix: linePrefix(group) }).modRevision.lt(ticket.revision + 1)
  if (next === undefined) operations.push(when([isEmpty], [op.delete(turnKey(group))], again))
  else if (isFull(next.terms)) {
    const stillFull = (holder === null ? running : [holder]).map(each => cmp(each.key).modRevision.eq(each.modRevision))
    const mark = encodeText(restMark + ticket.key)
    operations.push(when(stillFull, [op.put(turnKey(group), mark), op.put(restKey(group), mark)], again))
  } else if (mayStart(next)) operations.push(...again)
  else {
    const timed =
      lanes.timedTicket.from + dueTimeOf({ time: starts.allowedAt(next.terms, stamp.time), order: 0 }) + group
    operations.push(op.put(timed, encodeTerms({ priority: next.priority })), op.put(turnKey(group), encodeText(timed)))
  }
  if (jobs.some(({ terms }) => terms.rateMax !== undefined)) {
    const { value, ttl } = starts.encode(stamp.time)
    operations.push(op.put(rateKey(group), value, { ttl }))
  }
  return { jobs, group, conditions: [isUnchanged, cmp(turn.key).modRevision.eq(turn.modRevision)], operations }
}

/** Makes a timed ticket whose time has come an ordinary one, unless another worker or a wake was faster. */
export async function promoteTicket(jobs: JobTable, { id: group, key, modRevision, terms }: Candidate): Promise<void> {
  const isValid = cmp(turnKey(group)).value.eq(encodeText(key))
  const operations = [op.delete(key), when([isValid], issueTicket(group, terms.priority ?? 0, jobs.stamp()))]
  await jobs.commit([when([cmp(key).modRevision.eq(modRevision)], operations)])
}
