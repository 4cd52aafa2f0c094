// Finds and claims due jobs for one worker. `next-jobs.ts` decides which, and this module decides when to look.
//
// A worker with a free slot reads the front of the queue, which consists of the first jobs and group tickets
// (`queue-front.ts`). If nothing is due, it sleeps until its `Lookout` reports a new job or the first delayed one is
// due. A worker that has taken all due jobs keeps watching even if its slots are full, until another job comes, because
// handing that task to another worker costs writes. So a single job costs one read, and three log entries: add, claim
// and completion.
//
// While jobs are waiting, no worker needs to watch. But all workers would try to claim the same first jobs, and only
// one would succeed. After such a collision, a worker therefore reads more jobs than it needs and picks among them at
// random. A worker without collisions takes jobs in order, and reads ahead for its next rounds.

import { hasCode } from '../../base/errors.ts'
import { letExpire } from '../../client/lock/lease.ts'
import { isDue, isTicketSection, orderOf, ranksPerMs, sections } from '../format/queue-keys.ts'
import type { Candidate, Claim, Registration, StepSize } from '../store/job-table.ts'
import { DueBacklog } from './due-backlog.ts'
import { Isolation, isSuspect } from './isolation.ts'
import { clockCheckMs, type FrontReader, Lookout } from './lookout.ts'
import { noJob } from './next-jobs.ts'
import { type FrontEntry, type QueueFront, readQueueFront } from './queue-front.ts'
import { registeredWorkers } from './registration.ts'
import { type ClaimPlan, planRound } from './round.ts'
import { Wakeup } from './wakeup.ts'
import { pauseMs, type WorkerContext } from './worker-context.ts'

/** The slots of a worker. */
export interface Slots {
  readonly free: number
  /** No job is running, and all outcomes are stored. */
  readonly isEmpty: boolean
  /** Resolves when the outcome of the job is stored. Never rejects. */
  fill(claim: Claim, registration: Registration): Promise<void>
}

/** Without collisions, one read serves this many rounds of claims. */
const roundsAhead = 8
const candidatesMin = 32
/** What was read ahead is dropped after this time, so that a more urgent job does not wait behind it. */
const aheadMsMax = 250
const spreadMax = 64
const candidatesMax = 2000

/** The loop that fills the free slots of one worker with due jobs. */
export class Dispatcher implements FrontReader {
  idleFront: QueueFront = { revision: 0, entries: [] }
  nextAt = Infinity
  readonly #context: WorkerContext
  readonly #slots: Slots
  readonly #wakeup: Wakeup
  readonly #lookout: Lookout
  readonly #backlog: DueBacklog
  readonly #isolation: Isolation
  /**
   * How many entries the worker reads for each free slot. It doubles after a collision, and shrinks slowly without one.
   */
  #spread = 1
  /** Jobs without a group that were read ahead. They may have been claimed by others since. */
  #ahead: FrontEntry[] = []
  #aheadUntil = 0
  /** Counts the reports of the lookout. */
  #changes = 0
  /**
   * The value that `#changes` had before the last read, if the worker has claimed every due job of that read; otherwise
   * -1. While the two are equal, no job has been added, and the worker need not read again.
   */
  #drainedAt = -1
  /**
   * How many due entries of the last read this worker leaves to other workers. The next read is longer, so that it
   * reaches the jobs behind them. While there are any, the worker polls, because no event says when it may take them.
   */
  #leftInFront = 0
  /**
   * Whether the last step has promoted delayed jobs. The next one then claims jobs, so that a steady stream of delayed
   * jobs cannot keep the worker from starting any.
   */
  #hasPromoted = false
  #hasSeenGroups = false
  #isGroupNext = false

  constructor(context: WorkerContext, slots: Slots) {
    this.#context = context
    this.#slots = slots
    this.#wakeup = new Wakeup(context.jobs.env)
    this.#lookout = new Lookout(context, this)
    this.#backlog = new DueBacklog(context)
    this.#isolation = new Isolation(context)
    context.left.onLeave = () => this.#lookout.stepBack()
  }

  frontChanged(): void {
    this.#changes++
    this.#wakeup.set()
  }

  /**
   * @param isOfGroup - The job that has ended belongs to a group. That group may now be able to start a job that is
   * more urgent than those that were read ahead.
   */
  slotFreed(isOfGroup: boolean): void {
    if (isOfGroup) {
      this.#aheadUntil = 0
      this.#drainedAt = -1
      this.#context.left.forgetTickets()
    }
    this.#wakeup.set()
  }

  /** Claims jobs until `signal` aborts. The caller must abort it when the registration ends. Never rejects. */
  async run(registration: Registration, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) await this.#context.persist(() => this.#step(registration, signal), signal)
    this.#lookout.leave()
    await this.#lookout.ended
  }

  async #step(registration: Registration, signal: AbortSignal): Promise<void> {
    const { jobs, settings, left } = this.#context
    this.#wakeup.clear()
    const isDrained = this.#lookout.isWatching && this.#drainedAt === this.#changes && this.nextAt > jobs.now()
    if (isDrained) return await this.#sleep(signal)
    this.#drainedAt = -1
    const { free } = this.#slots
    if (free <= 0 || this.#isolation.isRunning) return await this.#standAside(signal, Infinity)
    if (!jobs.clock.isKnown) return await jobs.awaitClock({ signal })
    if (this.#ahead.length > 0 && jobs.env.now() < this.#aheadUntil) {
      const plans = this.#ahead.splice(0, free).map(job => ({ entries: [job], selection: { jobs: [job] } }))
      if (!(await this.#start(plans, registration, signal))) this.#ahead = []
      return
    }
    this.#ahead = []
    this.#aheadUntil = jobs.env.now() + aheadMsMax
    this.nextAt = Infinity
    const inOrder = Math.max(candidatesMin, this.#hasSeenGroups ? 2 * free : settings.concurrency * roundsAhead)
    const wanted = this.#spread === 1 ? inOrder : Math.ceil(free * this.#spread)
    const limit = Math.min(candidatesMax, wanted + 2 * this.#leftInFront)
    const changes = this.#changes
    const front = await readQueueFront(jobs, limit, { signal })
    const now = jobs.now()
    const allDue = front.entries.filter(entry => isDue(entry, now))
    const due = allDue.filter(entry => !this.#isLeft(entry))
    this.#leftInFront = allDue.length - due.length
    const leftDue = this.#leftInFront > 0 && this.#lookout.isWatching ? allDue.filter(this.#isLeft) : []
    if (leftDue.filter(entry => left.announce(entry)).length > 0) this.#lookout.stepBack()
    if (due.length === 0) {
      if (allDue.length >= limit && limit < candidatesMax) return
      if (this.#slots.isEmpty && this.#isolation.endOrdinaryTime()) return left.forgetTickets()
      this.#hasPromoted = false
      this.idleFront = front
      this.#lookout.enter()
    } else {
      await this.#backlog.update(front, limit, this.#isLeft, signal)
      this.#hasPromoted = !this.#hasPromoted && !this.#backlog.isEmpty
      if (this.#hasPromoted) return await this.#backlog.promote(free)
      // If a job of a group has ended during the read, the read may lack the ticket of that group. The freed slot then
      // stays empty until the next round, in which the group can compete for it.
      const slots = this.#aheadUntil === 0 ? free : this.#slots.free
      const takesAll = allDue.length < limit && due.length <= slots && due.every(isJob)
      const tickets = allDue.filter(({ section }) => section === 'ticket')
      const isCut = tickets.length >= limit && due.some(({ section }) => section === 'ticket')
      const hasAll = await this.#startFrom(due, slots, isCut ? tickets.at(-1)!.priority : noJob, registration, signal)
      if (!hasAll || !takesAll) return
    }
    this.#drainedAt = changes
    const times = front.entries.filter(entry => !isDue(entry, now)).map(({ time }) => time)
    this.nextAt = Math.min(this.#leftInFront > 0 ? now + pauseMs : Infinity, ...times)
    if (front === this.idleFront) await this.#sleep(signal)
  }

  async #sleep(signal: AbortSignal): Promise<void> {
    for (;;) {
      const ms = this.#lookout.isWatching || this.#leftInFront > 0 ? this.nextAt - this.#context.jobs.now() : Infinity
      if (ms <= 0 || (await this.#wakeup.wait(signal, ms === Infinity ? ms : Math.min(ms, clockCheckMs)))) return
    }
  }

  /** Leaves new jobs to other workers until a slot is freed, at most for `ms`. */
  async #standAside(signal: AbortSignal, ms: number): Promise<void> {
    this.#lookout.leave()
    await this.#wakeup.wait(signal, ms)
  }

  readonly #isLeft = (job: Candidate): boolean => {
    const { jobs, left } = this.#context
    const isScheduled = job.key.startsWith(sections.scheduled.from)
    return left.has(job, jobs.now()) || (isSuspect(job) && !isScheduled && this.#isolation.defersSuspects)
  }

  /** Chooses among the due entries, and starts the chosen jobs. Returns whether all claims have succeeded. */
  async #startFrom(
    due: readonly FrontEntry[],
    slots: number,
    unreadPriority: number,
    registration: Registration,
    signal: AbortSignal
  ): Promise<boolean> {
    const context = this.#context
    const { jobs } = context
    const isInOrder = this.#spread === 1 || this.#isolation.isDraining
    const now = jobs.now()
    const sorted = (entries: readonly FrontEntry[], placeOf: (entry: FrontEntry) => number): FrontEntry[] =>
      entries
        .map(entry => ({ entry, place: isInOrder ? placeOf(entry) : jobs.env.random(2 ** 30) }))
        .toSorted((a, b) => a.place - b.place)
        .map(({ entry }) => entry)
    const ungrouped = sorted(due.filter(isJob), ({ time }) => Math.min(time, now)).toSorted(
      (a, b) => b.priority - a.priority
    )
    const tickets = sorted(
      due.filter(({ section }) => isTicketSection(section)),
      ({ time, key }) => time * ranksPerMs + orderOf(key)
    )
    this.#hasSeenGroups = tickets.length > 0
    const known = { context, backlog: this.#backlog, isGroupNext: this.#isGroupNext, isLeft: this.#isLeft }
    const round = await planRound({ ...known, slots, ungrouped, tickets, unreadPriority })
    this.#isGroupNext = round.isGroupNext
    const hasAll = await this.#start(round.plans, registration, signal)
    if (isInOrder && hasAll && due.every(isJob)) this.#ahead = ungrouped.slice(round.ungrouped)
    // A claim also fails if a producer or an operator has changed the job or its group since the read. That is no
    // collision between workers, so the only worker of a queue keeps taking jobs in order.
    const isContended = !hasAll && (this.#spread > 1 || (await registeredWorkers(jobs, { signal })).length > 1)
    this.#spread = isContended ? Math.min(spreadMax, this.#spread * 2) : Math.max(1, this.#spread * 0.95)
    return hasAll
  }

  /** Claims and starts the jobs of these plans. Returns whether all claims have succeeded. */
  async #start(plans: readonly ClaimPlan[], registration: Registration, signal: AbortSignal): Promise<boolean> {
    const suspect = plans.find(({ selection }) => selection.jobs.some(isSuspect))
    if (suspect !== undefined) return (await this.#startAlone(suspect, registration, signal)) && plans.length === 1
    const { jobs } = this.#context
    const isRemoval = ({ selection }: ClaimPlan): boolean =>
      selection.jobs.length === 0 && selection.group === undefined
    if (plans.some(({ selection }) => selection.jobs.length > 0)) this.#isolation.stopDraining()
    const sizeOf = ({ selection }: ClaimPlan): StepSize => ({ keys: 4 * selection.jobs.length + (selection.keys ?? 0) })
    // Obsolete tickets are deleted in separate transactions. The new ticket of a group may have the same key as an
    // obsolete one, and a transaction may write each key only once.
    const batches = [plans.filter(plan => !isRemoval(plan)), plans.filter(isRemoval)].flatMap(each =>
      jobs.inTransactions(each, sizeOf)
    )
    const claimed = await Promise.all(batches.map(batch => this.#claim(batch, registration)))
    return claimed.every(({ hasAll }, at) => hasAll || isRemoval(batches[at]![0]!))
  }

  /** Starts a job that must run alone (see `isolation.ts`), unless it has to wait. Returns whether it has started. */
  async #startAlone(suspect: ClaimPlan, registration: Registration, signal: AbortSignal): Promise<boolean> {
    const isolation = this.#isolation
    if (isolation.defersSuspects) return false
    if (isolation.mustDrain(this.#slots.isEmpty)) {
      await this.#standAside(signal, pauseMs)
      return false
    }
    isolation.begin()
    const { hasAll, ended } = await this.#claim([suspect], registration)
    void Promise.all(ended).then(() => {
      isolation.end(hasAll)
      this.#wakeup.set()
    })
    return hasAll
  }

  /**
   * Repeats a claim until its outcome is known. If the worker gave up on a claim that was applied, the job would stay
   * active without running, because other workers release only the claims of lost workers.
   */
  async #claim(plans: readonly ClaimPlan[], registration: Registration) {
    const selections = plans.map(({ selection }) => selection)
    const claims = await this.#context.persist(async isRetry => {
      try {
        return await this.#context.jobs.claim(selections, registration, isRetry)
      } catch (error) {
        if (hasCode(error, 'FENCED')) void letExpire(registration.release())
        // These two errors occur only if the conditions of the claim hold. The jobs are therefore still unclaimed, no
        // earlier try was applied, and it is safe to give up.
        if (!hasCode(error, 'QUOTA_EXCEEDED', 'TOO_LARGE')) throw error
        return this.#context.skip(
          plans.flatMap(({ entries }) => entries),
          error
        )
      }
    }, registration.signal)
    const ended = (claims ?? []).flatMap(each => each ?? []).map(claim => this.#slots.fill(claim, registration))
    return { hasAll: claims?.includes(null) === false, ended }
  }
}

function isJob({ section }: FrontEntry): boolean {
  return section === 'ready' || section === 'timed'
}
