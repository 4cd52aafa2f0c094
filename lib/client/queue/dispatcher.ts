// Finds and claims due jobs for one worker.
//
// A worker with a free slot reads the head of the queue. If nothing is due, it sleeps until its `Lookout` reports a new
// job or the first delayed one is due. A worker that has taken all due jobs keeps the lookout even if its slots are
// full, until another job comes. So a single job costs one read, and three log entries: add, claim and completion.
//
// Busy workers need no lookout. They would all pick the same first jobs, so after a collision a worker picks at
// random from a wider part of the head. A worker without collisions takes jobs in order, and reads ahead.
import { StrettoError } from '../../base/errors.ts'
import { letExpire } from '../lock/lease.ts'
import { isDue } from './job-record.ts'
import { type Candidate, type Claim, jobsPerTransaction, type QueueHead, type Registration } from './job-table.ts'
import { clockCheckMs, type HeadReader, Lookout } from './lookout.ts'
import { Wakeup } from './wakeup.ts'
import type { WorkerContext } from './worker-context.ts'

/** The slots of a worker. */
export interface Slots {
  readonly free: number
  fill(claim: Claim, registration: Registration): void
}

/** Without collisions, one read serves this many rounds of claims. */
const roundsAhead = 8
const spreadMax = 64
const candidatesMax = 2000

/** The loop that fills the free slots of one worker with due jobs. */
export class Dispatcher implements HeadReader {
  idleHead: QueueHead = { revision: 0, jobs: [] }
  nextAt = Infinity
  readonly #context: WorkerContext
  readonly #slots: Slots
  readonly #wakeup: Wakeup
  readonly #lookout: Lookout
  /** Candidates that are read for each free slot. Doubles after a collision, and shrinks slowly without one. */
  #spread = 1
  /** Due jobs that were read ahead. They may have been claimed by others since. */
  #ahead: Candidate[] = []
  /** Counts the reports of the lookout. */
  #changes = 0
  /** `#changes` before the last read of the head, if the worker has left no due job of it behind; otherwise -1. */
  #drainedAt = -1

  constructor(context: WorkerContext, slots: Slots) {
    this.#context = context
    this.#slots = slots
    this.#wakeup = new Wakeup(context.jobs.env)
    this.#lookout = new Lookout(context, this)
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
    const { jobs, settings } = this.#context
    this.#wakeup.clear()
    const isDrained = this.#lookout.isWatching && this.#drainedAt === this.#changes && this.nextAt > jobs.now()
    if (isDrained) return await this.#sleep(signal)
    this.#drainedAt = -1
    if (this.#slots.free <= 0) {
      this.#lookout.leave()
      await this.#wakeup.wait(signal)
      return
    }
    if (this.#ahead.length > 0) {
      if (!(await this.#claimAll(this.#ahead.splice(0, this.#slots.free), registration))) this.#ahead = []
      return
    }
    this.nextAt = Infinity
    const wanted = this.#spread === 1 ? settings.concurrency * roundsAhead : Math.ceil(this.#slots.free * this.#spread)
    const limit = Math.min(candidatesMax, wanted)
    const changes = this.#changes
    const head = await jobs.head(limit, { signal })
    const now = jobs.now()
    const due = head.jobs.filter(job => isDue(job, now))
    if (due.length === 0) {
      this.idleHead = head
      this.#lookout.enter()
    } else {
      const takesAll = due.length < limit && due.length <= this.#slots.free
      if (!(await this.#claimFrom(due, registration)) || !takesAll) return
    }
    this.#drainedAt = changes
    this.nextAt = head.jobs.find(job => !isDue(job, now))?.time ?? Infinity
    if (head === this.idleHead) await this.#sleep(signal)
  }

  async #sleep(signal: AbortSignal): Promise<void> {
    for (;;) {
      const ms = this.#lookout.isWatching ? this.nextAt - this.#context.jobs.now() : Infinity
      if (ms <= 0 || (await this.#wakeup.wait(signal, ms === Infinity ? ms : Math.min(ms, clockCheckMs)))) return
    }
  }

  /** Picks as many jobs as there are free slots, at random, and returns them in queue order. */
  #pick(due: readonly Candidate[]): Candidate[] {
    let wanted = this.#slots.free
    return due.filter((_, at) => this.#context.jobs.env.random(due.length - at) < wanted && wanted-- > 0)
  }

  /** False after a collision. */
  async #claimFrom(due: Candidate[], registration: Registration): Promise<boolean> {
    const isAlone = this.#spread === 1
    const hasAll = await this.#claimAll(isAlone ? due.splice(0, this.#slots.free) : this.#pick(due), registration)
    if (isAlone && hasAll) this.#ahead = due
    this.#spread = hasAll ? Math.max(1, this.#spread * 0.95) : Math.min(spreadMax, this.#spread * 2)
    return hasAll
  }

  /** False after a collision. */
  async #claimAll(candidates: readonly Candidate[], registration: Registration): Promise<boolean> {
    const groups: Promise<boolean>[] = []
    for (let at = 0; at < candidates.length; at += jobsPerTransaction)
      groups.push(this.#claim(candidates.slice(at, at + jobsPerTransaction), registration))
    return (await Promise.all(groups)).every(Boolean)
  }

  /** A claim whose outcome is unknown is repeated until it is known: no other worker would release it. */
  async #claim(candidates: readonly Candidate[], registration: Registration): Promise<boolean> {
    const { lock } = registration
    const claims = await this.#context.persist(async isRetry => {
      try {
        return await this.#context.jobs.claim(candidates, registration, isRetry)
      } catch (error) {
        if (error instanceof StrettoError && error.code === 'FENCED') void letExpire(lock.release())
        throw error
      }
    }, lock.signal)
    if (claims === undefined) return false
    for (const claim of claims) if (claim !== null) this.#slots.fill(claim, registration)
    return !claims.includes(null)
  }
}
