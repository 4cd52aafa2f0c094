// Finds and claims due jobs for one worker.
//
// A worker with a free slot reads the head of the queue. If nothing is due, it sleeps until its `Lookout` reports a new
// job or the first delayed one is due. A worker that has taken all due jobs keeps the lookout even if its slots are
// full, until another job comes. So a single job costs one read, and three log entries: add, claim and completion.
//
// Busy workers need no lookout. They would all pick the same first jobs, so after a collision a worker picks at
// random from a wider part of the head. A worker without collisions takes jobs in order, and reads ahead.
//
// A job that has lost its worker may have crashed it, and is a suspect. A worker claims a suspect when its other jobs
// have ended, and nothing else until the suspect has. So a second loss is the fault of that job, and harms no other.
import { letExpire } from '../../client/lock/lease.ts'
import type { SessionClient } from '../../client/session-client.ts'
import { hasCode } from '../format/error-text.ts'
import { isDue } from '../format/queue-keys.ts'
import {
  type Candidate,
  type Claim,
  jobsPerTransaction,
  type Registration,
  type Selection
} from '../store/job-table.ts'
import { planTurn, promoteTicket, readGroup } from './group-turn.ts'
import { clockCheckMs, type HeadReader, Lookout } from './lookout.ts'
import { type HeadEntry, inStartOrder, type QueueHead, readQueueHead } from './queue-head.ts'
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

/** An entry of the head, and what the worker claims for it. */
interface Plan {
  readonly entry: HeadEntry
  readonly selection: Selection
}

/** Without collisions, one read serves this many rounds of claims. */
const roundsAhead = 8
const candidatesMin = 32
/** What was read ahead is dropped after this time, so that a more urgent job does not wait behind it. */
const aheadMsMax = 250
const spreadMax = 64
const candidatesMax = 2000
/** The clients that are running a suspect: two suspects of different queues must not share a crash either. */
const clientsWithSuspect = new WeakSet<SessionClient>()

/** The loop that fills the free slots of one worker with due jobs. */
export class Dispatcher implements HeadReader {
  idleHead: QueueHead = { revision: 0, entries: [] }
  nextAt = Infinity
  readonly #context: WorkerContext
  readonly #slots: Slots
  readonly #wakeup: Wakeup
  readonly #lookout: Lookout
  /** Candidates that are read for each free slot. Doubles after a collision, and shrinks slowly without one. */
  #spread = 1
  /** Due entries that were read ahead. They may have been claimed by others since. */
  #ahead: HeadEntry[] = []
  #aheadUntil = 0
  /** Counts the reports of the lookout. */
  #changes = 0
  /** `#changes` before the last read of the head, if the worker has left no due job of it behind; otherwise -1. */
  #drainedAt = -1
  /** The due entries of the head that this worker leaves to others. It reads past them, and looks again unasked. */
  #leftInHead = 0
  #isRunningSuspect = false
  /** Until then a suspect waits for the other jobs of the worker, which may never end; null if none waits. */
  #suspectWaitsUntil: number | null = null

  constructor(context: WorkerContext, slots: Slots) {
    this.#context = context
    this.#slots = slots
    this.#wakeup = new Wakeup(context.jobs.env)
    this.#lookout = new Lookout(context, this)
    context.left.onLeave = () => this.#lookout.stepBack()
  }

  headChanged(): void {
    this.#changes++
    this.#wakeup.set()
  }

  slotFreed(): void {
    this.#wakeup.set()
  }

  /** Claims jobs until `signal` aborts, which it must when the registration ends. Never rejects. */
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
    if (this.#slots.free <= 0 || this.#isRunningSuspect) return await this.#standAside(signal, Infinity)
    if (this.#ahead.length > 0 && jobs.env.now() < this.#aheadUntil) {
      if (!(await this.#start(this.#ahead.splice(0, this.#slots.free), registration, signal))) this.#ahead = []
      return
    }
    this.#ahead = []
    this.nextAt = Infinity
    const inOrder = Math.max(candidatesMin, settings.concurrency * roundsAhead)
    const wanted = this.#spread === 1 ? inOrder : Math.ceil(this.#slots.free * this.#spread)
    const limit = Math.min(candidatesMax, wanted + 2 * this.#leftInHead)
    const changes = this.#changes
    const head = await readQueueHead(jobs, limit, { signal })
    const now = jobs.now()
    const allDue = head.entries.filter(entry => isDue(entry, now))
    const due = allDue.filter(entry => !this.#isLeft(entry))
    this.#leftInHead = allDue.length - due.length
    const leftDue = this.#leftInHead > 0 && this.#lookout.isWatching ? allDue.filter(entry => this.#isLeft(entry)) : []
    if (leftDue.filter(entry => left.announce(entry)).length > 0) this.#lookout.stepBack()
    if (due.length === 0) {
      if (allDue.length >= limit && limit < candidatesMax) return
      this.idleHead = head
      this.#lookout.enter()
    } else {
      const takesAll = allDue.length < limit && due.length <= this.#slots.free && due.every(isJob)
      const [hasAll] = await Promise.all([
        this.#startFrom(
          due.filter(entry => !needsPromotion(entry)),
          registration,
          signal
        ),
        ...due.filter(needsPromotion).map(entry => this.#promote(entry))
      ])
      // What is promoted may be more urgent than what was read ahead.
      if (due.some(needsPromotion)) this.#ahead = []
      if (!hasAll || !takesAll) return
    }
    this.#drainedAt = changes
    const times = head.entries.filter(entry => !isDue(entry, now)).map(({ time }) => time)
    this.nextAt = Math.min(this.#leftInHead > 0 ? now + pauseMs : Infinity, ...times)
    if (head === this.idleHead) await this.#sleep(signal)
  }

  async #sleep(signal: AbortSignal): Promise<void> {
    for (;;) {
      const ms = this.#lookout.isWatching || this.#leftInHead > 0 ? this.nextAt - this.#context.jobs.now() : Infinity
      if (ms <= 0 || (await this.#wakeup.wait(signal, ms === Infinity ? ms : Math.min(ms, clockCheckMs)))) return
    }
  }

  /** Leaves new jobs to other workers until a slot is freed, at most for `ms`. */
  async #standAside(signal: AbortSignal, ms: number): Promise<void> {
    this.#lookout.leave()
    await this.#wakeup.wait(signal, ms)
  }

  #isLeft(job: Candidate): boolean {
    const { jobs, left } = this.#context
    return left.has(job, jobs.now()) || (isSuspect(job) && clientsWithSuspect.has(jobs.session))
  }

  /** Picks as many entries as there are free slots: the most urgent ones, and among equally urgent ones at random. */
  #pick(due: readonly HeadEntry[]): HeadEntry[] {
    const least = due[this.#slots.free - 1]?.priority ?? -1
    const urgent = due.filter(({ priority }) => priority > least)
    const equal = due.filter(({ priority }) => priority === least)
    let wanted = this.#slots.free - urgent.length
    return [
      ...urgent,
      ...equal.filter((_, at) => this.#context.jobs.env.random(equal.length - at) < wanted && wanted-- > 0)
    ]
  }

  /** False unless it has claimed all that it picked. */
  async #startFrom(entries: readonly HeadEntry[], registration: Registration, signal: AbortSignal): Promise<boolean> {
    const { jobs } = this.#context
    const due = inStartOrder(entries, jobs.now(), jobs.env.random(2) === 0)
    const isAlone = this.#spread === 1 || this.#suspectWaitsUntil !== null
    this.#aheadUntil = jobs.env.now() + aheadMsMax
    const hasAll = await this.#start(isAlone ? due.splice(0, this.#slots.free) : this.#pick(due), registration, signal)
    // A turn issues a new ticket, which must not wait for all jobs that were read ahead.
    if (isAlone && hasAll)
      this.#ahead = entries.every(isJob) ? due : due.slice(0, due.findLastIndex(each => !isJob(each)) + 1)
    this.#spread = hasAll ? Math.max(1, this.#spread * 0.95) : Math.min(spreadMax, this.#spread * 2)
    return hasAll
  }

  /** False unless it has claimed all entries. */
  async #start(entries: readonly HeadEntry[], registration: Registration, signal: AbortSignal): Promise<boolean> {
    const tickets = entries.filter(entry => !isJob(entry))
    const jobs = entries.filter(isJob).map(entry => ({ entry, selection: { jobs: [entry] } }))
    const share = Math.floor((this.#slots.free - jobs.length) / tickets.length)
    const turns = tickets.length === 0 ? [] : (await Promise.all(tickets.map(each => this.#plan(each, share)))).flat()
    const suspect = [...jobs, ...turns].find(({ selection }) => selection.jobs.some(isSuspect))
    if (suspect !== undefined) return (await this.#startAlone(suspect, registration, signal)) && entries.length === 1
    this.#suspectWaitsUntil = null
    const batches: Plan[][] = turns.map(turn => [turn])
    for (let at = 0; at < jobs.length; at += jobsPerTransaction) batches.push(jobs.slice(at, at + jobsPerTransaction))
    const claimed = await Promise.all(batches.map(batch => this.#claim(batch, registration)))
    return claimed.every(({ hasAll }) => hasAll)
  }

  /** False unless it has claimed the suspect. */
  async #startAlone(suspect: Plan, registration: Registration, signal: AbortSignal): Promise<boolean> {
    const { jobs, settings } = this.#context
    if (clientsWithSuspect.has(jobs.session)) return false
    this.#suspectWaitsUntil ??= jobs.env.now() + settings.ttlMs
    if (!this.#slots.isEmpty && jobs.env.now() < this.#suspectWaitsUntil) {
      await this.#standAside(signal, pauseMs)
      return false
    }
    this.#isRunningSuspect = true
    clientsWithSuspect.add(jobs.session)
    const { hasAll, ended } = await this.#claim([suspect], registration)
    void Promise.all(ended).then(() => {
      this.#isRunningSuspect = false
      clientsWithSuspect.delete(jobs.session)
      this.#wakeup.set()
    })
    return hasAll
  }

  /** The turn of a group; none if this worker leaves it to others. */
  async #plan(entry: HeadEntry, wanted: number): Promise<Plan[]> {
    const { jobs, left } = this.#context
    try {
      const selection = planTurn(await readGroup(jobs, entry), wanted, job => this.#isLeft(job), jobs.stamp())
      if (selection !== null) return [{ entry, selection }]
      left.leave(entry, jobs.now() + pauseMs)
    } catch (error) {
      // The next head has a revision that the history still has.
      if (!hasCode(error, 'COMPACTED')) throw error
    }
    return []
  }

  async #promote(entry: HeadEntry): Promise<void> {
    const { jobs } = this.#context
    try {
      await (entry.lane === 'scheduled' ? jobs.promote(entry) : promoteTicket(jobs, entry))
    } catch (error) {
      if (!jobs.session.isClosing) this.#skip([entry], error)
    }
  }

  /** What cannot be written must not hold up the other jobs, whose completion may make room for it. */
  #skip(entries: readonly HeadEntry[], error: unknown): void {
    const { jobs, settings, left } = this.#context
    settings.report(error, null)
    for (const entry of entries) left.leave(entry, jobs.now() + pauseMs)
  }

  /** A claim whose outcome is unknown is repeated until it is known: no other worker would release it. */
  async #claim(plans: readonly Plan[], registration: Registration) {
    const selections = plans.map(({ selection }) => selection)
    const claims = await this.#context.persist(async isRetry => {
      try {
        return await this.#context.jobs.claim(selections, registration, isRetry)
      } catch (error) {
        if (hasCode(error, 'FENCED')) void letExpire(registration.release())
        // Only a claim whose conditions hold is refused, so no earlier call was applied.
        if (!hasCode(error, 'QUOTA_EXCEEDED')) throw error
        return this.#skip(
          plans.map(({ entry }) => entry),
          error
        )
      }
    }, registration.signal)
    const ended = (claims ?? []).flatMap(each => each ?? []).map(claim => this.#slots.fill(claim, registration))
    return { hasAll: claims?.includes(null) === false, ended }
  }
}

function isJob({ lane }: HeadEntry): boolean {
  return lane === 'ready' || lane === 'timed'
}

function needsPromotion({ lane }: HeadEntry): boolean {
  return lane === 'scheduled' || lane === 'timedTicket'
}

function isSuspect({ terms }: Candidate): boolean {
  return Boolean(terms.losses)
}
