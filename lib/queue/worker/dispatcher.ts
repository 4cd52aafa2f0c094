// Carries out what the state machine of `dispatch.ts` decides for one worker, and reports the results to it.
import { hasCode } from '../../base/errors/errors.ts'
import { letExpire } from '../../client/lock/lease.ts'
import type { Terms } from '../format/job-record.ts'
import type { QueueSection } from '../format/queue-keys.ts'
import type { Claim, Registration, StepSize } from '../store/job-table.ts'
import { initialDispatch, stepDispatch } from './dispatch.ts'
import type {
  DispatchAction,
  DispatchAnswer,
  DispatchEvent,
  DispatchNotice,
  DispatchRequest,
  WorkerMoment
} from './dispatch-events.ts'
import { readGroups } from './group-state.ts'
import { Lookout } from './lookout.ts'
import { promoteBatch, readDelayedEntries } from './promotion.ts'
import { type QueueFront, readQueueFront } from './queue-front.ts'
import { registeredWorkers } from './registration.ts'
import type { ClaimPlan } from './round.ts'
import type { SlotUse } from './slots.ts'
import { Wakeup } from './wakeup.ts'
import type { WorkerContext } from './worker-context.ts'

/** Runs a claimed job in a slot. Resolves when its outcome is stored or waits for room, and never rejects. */
export type JobStarter = (claim: Claim, terms: Terms, registration: Registration) => Promise<void>

/** The loop that fills the free slots of one worker with due jobs. */
export class Dispatcher {
  readonly #context: WorkerContext
  readonly #slots: SlotUse
  readonly #start: JobStarter
  readonly #wakeup: Wakeup
  readonly #lookout: Lookout
  #state = initialDispatch
  /** The sections that had entries in the last front, if that was too long for one range. */
  #crowded: readonly QueueSection[] = []

  constructor(context: WorkerContext, slots: SlotUse, start: JobStarter) {
    this.#context = context
    this.#slots = slots
    this.#start = start
    this.#wakeup = new Wakeup(context.jobs.env)
    this.#lookout = new Lookout(context, notice => this.notify(notice))
    context.left.onLeave = () => this.#lookout.stepBack()
  }

  notify(notice: DispatchNotice): void {
    this.#step(notice)
  }

  /** Claims jobs until `signal` aborts. The caller must abort it when the registration ends. Never rejects. */
  async run(registration: Registration, signal: AbortSignal): Promise<void> {
    await this.#context.persist(async () => {
      let answer: DispatchAnswer = { kind: 'started' }
      while (!signal.aborted) answer = await this.#send(this.#step(answer)!, registration, signal)
    }, signal)
    this.#lookout.leave()
    await this.#lookout.ended
  }

  #step(event: DispatchEvent): DispatchRequest | null {
    const { state, actions, request } = stepDispatch(this.#state, event, this.#moment())
    this.#state = state
    for (const action of actions) this.#perform(action)
    return request
  }

  #moment(): WorkerMoment {
    const { jobs, settings, left } = this.#context
    const time = jobs.now()
    return {
      now: jobs.env.now(),
      time,
      revision: jobs.session.context.seenRevision,
      ttlMs: settings.ttlMs,
      slots: this.#slots,
      isWatching: this.#lookout.isWatching,
      isolatedUntil: Math.max(...jobs.session.isolationDeadlines),
      isLeft: entry => left.has(entry, time),
      randomPlace: () => jobs.env.random(2 ** 30)
    }
  }

  #perform(action: DispatchAction): void {
    const { left } = this.#context
    switch (action.kind) {
      case 'wake':
        return this.#wakeup.set()
      case 'line-up':
        return this.#lookout.enter(action.front)
      case 'leave-line':
        return this.#lookout.leave()
      case 'pass-on':
        return left.announce(action.entries)
      case 'leave-tickets':
        return left.leaveTickets(action.tickets, action.until)
      case 'forget-left-tickets':
        return left.forgetTickets()
    }
  }

  async #send(request: DispatchRequest, registration: Registration, signal: AbortSignal): Promise<DispatchAnswer> {
    const { jobs } = this.#context
    switch (request.kind) {
      case 'sleep':
        this.#wakeup.clear()
        await this.#wakeup.wait(signal, request.ms)
        return { kind: 'woken' }
      case 'read-front':
        return { kind: 'front-read', front: (await this.#readFront(request.limit, signal)).front }
      case 'read-delayed':
        return { kind: 'delayed-read', entries: await readDelayedEntries(jobs, signal) }
      case 'promote':
        await promoteBatch(this.#context, request.batch)
        return { kind: 'promoted' }
      case 'read-groups':
        return { kind: 'groups-read', states: await readGroups(jobs, request.groups, request.depth) }
      case 'claim': {
        const read = request.readLimit === undefined ? null : this.#readFront(request.readLimit, signal)
        // A failed read must not end this request before the claimed jobs have started.
        read?.catch(() => {})
        const hasAll = await this.#claimAll(request.plans, registration)
        return hasAll && read !== null ? { kind: 'claimed-and-read', ...(await read) } : { kind: 'claimed', hasAll }
      }
      case 'claim-suspect':
        return { kind: 'claimed', hasAll: await this.#claimSuspect(request.plan, request.until, registration) }
      case 'count-workers':
        return { kind: 'workers-counted', count: (await registeredWorkers(jobs, { signal })).length }
    }
  }

  async #readFront(limit: number, signal: AbortSignal): Promise<{ front: QueueFront; readMs: number }> {
    const { jobs } = this.#context
    const begunAt = jobs.env.now()
    await jobs.awaitClock({ signal })
    const front = await readQueueFront(jobs, limit, { signal }, this.#crowded)
    this.#crowded = front.entries.length < limit ? [] : front.entries.map(({ section }) => section)
    return { front, readMs: jobs.env.now() - begunAt }
  }

  /** Claims and starts the jobs of these plans. Returns whether all claims have succeeded. */
  async #claimAll(plans: readonly ClaimPlan[], registration: Registration): Promise<boolean> {
    const commit = (part: readonly ClaimPlan[]) =>
      Promise.all(this.#context.jobs.inTransactions(part, sizeOf).map(batch => this.#claim(batch, registration)))
    // Obsolete tickets are deleted in separate transactions. The new ticket of a group may have the same key as an
    // obsolete one, and a transaction may write each key only once.
    const [claimed] = await Promise.all([
      commit(plans.filter(plan => !isRemoval(plan))),
      commit(plans.filter(isRemoval))
    ])
    return claimed.every(({ hasAll }) => hasAll)
  }

  async #claimSuspect(plan: ClaimPlan, until: number, registration: Registration): Promise<boolean> {
    const { isolationDeadlines } = this.#context.jobs.session
    isolationDeadlines.push(until)
    const { hasAll, ended } = await this.#claim([plan], registration)
    void Promise.all(ended).then(() => {
      isolationDeadlines.splice(isolationDeadlines.indexOf(until), 1)
      this.notify({ kind: 'suspect-ended', hasRun: hasAll, until })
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
    const terms = new Map(selections.flatMap(({ jobs }) => jobs.map(job => [job.id, job.terms])))
    const won = claims?.flatMap(each => each ?? []) ?? []
    const ended = won.map(claim => this.#start(claim, terms.get(claim.id)!, registration))
    return { hasAll: claims?.includes(null) === false, ended }
  }
}

function isRemoval({ selection }: ClaimPlan): boolean {
  return selection.jobs.length === 0 && selection.group === undefined
}

function sizeOf({ selection }: ClaimPlan): StepSize {
  return { keys: 4 * selection.jobs.length + (selection.keys ?? 0) }
}
