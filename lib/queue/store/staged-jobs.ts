// Changes jobs within an optimistic transaction, which may also write the data of the application.
import { compareBytes } from '../../base/bytes.ts'
import { hasCode, refuseInput } from '../../base/errors.ts'
import { quote } from '../../base/message-text.ts'
import { toBinaryString } from '../../client/encoding.ts'
import type { CallOptions } from '../../client/options.ts'
import type { Entry } from '../../client/results.ts'
import { cmp } from '../../client/txn/comparisons.ts'
import type { Transaction } from '../../client/txn/optimistic-txn.ts'
import type { TransactionAttempt } from '../../client/txn/transaction-attempt.ts'
import { reviewStep, Wakes } from '../format/group-tickets.ts'
import {
  addingMove,
  leaving,
  type Move,
  nextRunMove,
  promotingMove,
  waitingMove,
  withoutFailures,
  withWrites,
  writeOperationsOf
} from '../format/job-moves.ts'
import {
  decodeTerms,
  emptyValue,
  encodeJob,
  encodeTerms,
  type GroupSettings,
  isMalformed,
  type JobRecord,
  recordOf
} from '../format/job-record.ts'
import {
  cancelKey,
  deadKey,
  frontPriority,
  isClaimKey,
  isDue,
  jobKey,
  limitsKey,
  parseClaimKey,
  parseWaiting,
  resultKey,
  type Stamp,
  statusKey
} from '../format/queue-keys.ts'
import {
  hasSameDefinition,
  hasSameTiming,
  isParked,
  nextRunTime,
  withDefinition,
  withExtraRun
} from '../format/schedule-times.ts'
import { when } from '../format/steps.ts'
import type { JobTransaction } from '../queue-options.ts'
import { findPosition } from './job-listing.ts'
import { type JobClaim, type JobTable, wakeAfter } from './job-table.ts'

/** What `declare` has done. The id is `taken` if it belongs to a job that is no schedule. */
export type Declaration = 'added' | 'updated' | 'unchanged' | 'taken'

/** What one attempt of a transaction has staged for one queue. */
interface Staged {
  /** For each job that this attempt has changed, whether its id is now free for a later `add`. */
  readonly freedIds: Map<string, boolean>
  readonly wakes: Wakes
  /**
   * Declaring a schedule needs a read, but `schedule` in a transaction is synchronous. So the declarations are
   * collected here, and run before the commit at the latest.
   */
  readonly declarations: (() => Promise<unknown>)[]
  /**
   * The `JobTable.clockOrigin` with which the transaction has computed times, if the nodes had not reported their time
   * yet. If it turns out to be wrong, the transaction runs again.
   */
  assumedOrigin?: number
}

/** The staged changes by attempt and queue prefix. Each `tx.in` returns a new object, and all must share them. */
const stagedByAttempt = new WeakMap<TransactionAttempt, Map<string, Staged>>()
/** The lifetime of the key that notifies a worker of the removal of its job. A live worker sees it much sooner. */
const noticeTtlMs = 10_000

/** The jobs of one queue in one attempt of a transaction. */
export class StagedJobs {
  /** For the functions of the application, which must not reach the keys of the queue. */
  readonly forHandler: JobTransaction = { in: participant => this.#tx.in(participant) }
  readonly #tx: Transaction<Uint8Array>
  readonly #jobs: JobTable
  readonly #attempt: TransactionAttempt
  readonly #staged: Staged

  /** @throws StrettoError BAD_REQUEST if the transaction belongs to another client */
  constructor(jobs: JobTable, attempt: TransactionAttempt) {
    this.#tx = jobs.store.joinTransaction(attempt)
    this.#jobs = jobs
    this.#attempt = attempt
    const queues = stagedByAttempt.get(attempt) ?? new Map<string, Staged>()
    stagedByAttempt.set(attempt, queues)
    const prefix = toBinaryString(jobs.namespace.prefix)
    // The transaction may change other queues too.
    const { finish } = attempt
    if (!queues.has(prefix))
      attempt.finish = async options => (await finish?.(options)) !== false && (await this.#finish(options))
    this.#staged = queues.get(prefix) ?? { freedIds: new Map(), wakes: new Wakes(), declarations: [] }
    queues.set(prefix, this.#staged)
  }

  static transact<T>(
    jobs: JobTable,
    body: (staged: StagedJobs) => Promise<T>,
    options: Parameters<JobTable['store']['transact']>[1]
  ): Promise<T> {
    return jobs.store.transact(
      tx => body(tx.in({ joinTransaction: attempt => new StagedJobs(jobs, attempt) })),
      options
    )
  }

  /** Ends a claim together with the writes of `body`. Rejects with FENCED if the claim has ended before. */
  static endClaim<T>(
    jobs: JobTable,
    claim: JobClaim,
    moveOf: (job: JobRecord) => Move,
    body: (staged: StagedJobs) => Promise<T>,
    options: CallOptions
  ): Promise<T> {
    const { id, key, token, record } = claim
    const run = async (staged: StagedJobs): Promise<T> => {
      // A schedule may have been declared again during its run.
      const declared = record.everyMs ? recordOf(await staged.#tx.get(jobKey(id))) : null
      staged.apply(moveOf(declared?.everyMs ? withDefinition(record, declared) : record))
      staged.apply({ writes: [{ key, value: null }], wake: wakeAfter(claim) })
      return await body(staged)
    }
    const fencing = { key: jobs.namespace.toStoredKey(key), fencingToken: token }
    return StagedJobs.transact(jobs, run, { ...options, fencing })
  }

  apply({ writes, wake }: Move): void {
    for (const { key, value, ttl } of writes) {
      if (value === null) this.#tx.delete(key)
      else this.#tx.put(key, value, { ttl })
      if (key.startsWith(jobKey(''))) this.#staged.freedIds.set(key, value === null)
    }
    if (wake !== undefined) this.#staged.wakes.add(wake)
  }

  /** Runs the transaction again if the nodes report another time than the one that it has computed with. */
  requireClock(): void {
    if (!this.#jobs.clock.isKnown) this.#staged.assumedOrigin ??= this.#jobs.clockOrigin
  }

  /** Runs a declaration before the next removal, or when the function of the transaction has returned. */
  later(step: () => Promise<unknown>): void {
    this.#attempt.beginWrite()
    this.#staged.declarations.push(step)
  }

  /** Adds a job unless its id is taken at the commit. It reads nothing, so it causes no conflict. */
  add(id: string, move: Move): void {
    const { freedIds } = this.#staged
    const isFreed = freedIds.get(jobKey(id))
    if (isFreed === true) {
      this.apply(move)
      // A second addition of this id is ignored, as it is outside of a transaction.
      return void freedIds.delete(jobKey(id))
    }
    if (isFreed === false) {
      refuseInput(
        `the job ${quote(id)} cannot add its own id, which stays taken while it is remembered, repeats or is dead; ` +
          'remove it first, or use `job.postpone`, `remember: 0` or another id'
      )
    }
    const addition = when([cmp(jobKey(id)).absent()], writeOperationsOf(move.writes))
    this.#attempt.include(this.#jobs.namespace, jobKey(id), addition)
    this.apply({ writes: [], wake: move.wake })
  }

  /**
   * Adds a schedule, or gives the one with this id the data and options of `declared`.
   * @param time - When the first run of a new schedule is due; null for immediately. If the interval or the cron
   * expression of an existing schedule changes, its next run is not moved to before this time.
   * @param stamp - Taken when the user made the call, so that the schedule keeps its order among the jobs of the same
   * transaction.
   */
  async declare(id: string, declared: JobRecord, time: number | null, stamp: Stamp): Promise<Declaration> {
    const entry = await this.#tx.get(jobKey(id))
    if (entry === null) {
      this.apply(addingMove(id, declared, stamp, time, false))
      return 'added'
    }
    const stored = recordOf(entry)
    if (!stored?.everyMs) return 'taken'
    if (hasSameDefinition(stored, declared)) return 'unchanged'
    const job = withDefinition(stored, declared)
    const position = await this.#tx.get(stored.position)
    // The worker of an active schedule reads the record again when the run ends.
    if (position === null) this.apply({ writes: [{ key: jobKey(id), value: encodeJob(job) }] })
    else this.#replace(id, position, stored, job, time)
    return 'updated'
  }

  /** Removes a schedule, and lets a run that is active finish. False if no schedule has this id. */
  async unschedule(id: string): Promise<boolean> {
    const record = recordOf(await this.#tx.get(jobKey(id)))
    if (!record?.everyMs || record.isLast === true) return false
    if (!(await this.remove(id, false)))
      this.apply({ writes: [{ key: jobKey(id), value: encodeJob({ ...record, isLast: true }) }] })
    return true
  }

  /** Gives a schedule its right time, if a worker of 0.3.0 has parked it. */
  async unpark(id: string): Promise<void> {
    const record = recordOf(await this.#tx.get(jobKey(id)))
    if (record === null || !isParked(record) || (await this.#tx.get(record.position)) === null) return
    this.apply(leaving(record.position, {}))
    this.apply(nextRunMove(id, record, this.#jobs.stamp()))
  }

  /** False if the job is unknown, active without `force`, or completed. A completed job gives up its id and result. */
  async remove(id: string, force: boolean): Promise<boolean> {
    await this.#declareAll()
    const entry = await this.#tx.get(jobKey(id))
    const record = recordOf(entry)
    const deletion = [{ key: jobKey(id), value: null }]
    if (record === null) {
      if (entry !== null || (await this.#tx.get(resultKey(id))) !== null)
        this.apply({ writes: [...deletion, { key: resultKey(id), value: null }] })
      return false
    }
    const known = isMalformed(record) ? null : await this.#tx.get(record.position)
    if (known === null && !isMalformed(record) && !force) return false
    // The search reads outside the transaction. That is safe: if the job moves afterwards, its record or its position
    // changes, and the transaction runs again.
    const position = known ?? (await findPosition(this.#jobs, id, isMalformed(record)))
    if (position === null) this.apply({ writes: deletion })
    else if (!isClaimKey(position.key)) {
      if (known === null) await this.#tx.get(position.key)
      this.apply(withWrites(leaving(position.key, decodeTerms(position.value)), deletion))
    } else if (force) {
      const { worker, group } = parseClaimKey(position.key)
      const notice = { key: cancelKey(worker, id, position.createRevision), value: emptyValue, ttl: noticeTtlMs }
      this.apply({
        writes: [...deletion, { key: position.key, value: null }, notice],
        wake: wakeAfter({ group, record })
      })
    } else return false
    return true
  }

  /** Makes a dead job due, with all its attempts. False if no dead job has this id. */
  async retry(id: string): Promise<boolean> {
    const [job = null, dead = null] = await this.#tx.getMany([jobKey(id), deadKey(id)])
    const record = recordOf(job)
    if (record === null || dead === null) return false
    const move = waitingMove(id, withoutFailures(record), this.#jobs.stamp(), null)
    this.apply(withWrites(move, [{ key: dead.key, value: null }]))
    return true
  }

  /** Makes a delayed job due. False if no delayed job has this id. */
  async runNow(id: string): Promise<boolean> {
    const record = recordOf(await this.#tx.get(jobKey(id)))
    this.requireClock()
    const stamp = this.#jobs.stamp()
    if (record?.position.startsWith('due') !== true || isDue(parseWaiting(record.position), stamp.time)) return false
    const position = await this.#tx.get(record.position)
    if (position === null) return false
    const job = { ...withExtraRun(record, stamp.time), time: stamp.time }
    this.apply(promotingMove(id, job, decodeTerms(position.value), { stamp }))
    return true
  }

  /** Moves a job that was added at `wrong.time` by a wrong clock to its place, unless it has moved since. */
  async correctPlace(id: string, wrong: Stamp, shiftMs: number): Promise<void> {
    const record = recordOf(await this.#tx.get(jobKey(id)))
    const position = record?.time === wrong.time ? await this.#tx.get(record.position) : null
    if (position === null) return
    const stamp = { ...wrong, time: wrong.time + shiftMs }
    this.apply(promotingMove(id, { ...record!, time: stamp.time }, {}, { stamp, wasDelayed: true }))
  }

  /** Changes the settings of a group. Those that `changes` does not name stay as they are. */
  async changeSettings(group: string, changes: GroupSettings): Promise<void> {
    const entry = await this.#tx.get(limitsKey(group))
    const value = encodeTerms({ ...decodeTerms(entry?.value ?? emptyValue), ...changes })
    if (compareBytes(value, entry?.value ?? emptyValue) === 0) return
    this.apply({ writes: [{ key: limitsKey(group), value: value.length === 0 ? null : value }] })
    this.#attempt.include(this.#jobs.namespace, statusKey(group), reviewStep(group, this.#jobs.stamp()))
  }

  /** Moves a schedule that is not active to the position for its new definition, `job`. */
  #replace(id: string, position: Entry<Uint8Array>, stored: JobRecord, job: JobRecord, begin: number | null): void {
    const stamp = this.#jobs.stamp()
    const terms = decodeTerms(position.value)
    const waiting = parseWaiting(position.key)
    const holdsGroup = (terms.holds !== undefined || waiting.priority === frontPriority) && job.group === stored.group
    this.apply(leaving(position.key, terms))
    if (isDue(waiting, stamp.time))
      return this.apply(waitingMove(id, job, { ...stamp, time: stored.time }, null, holdsGroup))
    // A run that has begun keeps the time of its retry.
    if (hasSameTiming(stored, job) || (stored.plannedAt !== stored.time && !isParked(stored)))
      return this.apply(waitingMove(id, job, stamp, stored.time, holdsGroup))
    const next = Math.max(begin ?? 0, nextRunTime({ ...job, plannedAt: stamp.time }, stamp.time))
    const plannedAt = job.cron === undefined ? Math.min(next, stored.time) : next
    this.apply(waitingMove(id, { ...job, plannedAt }, stamp, plannedAt))
  }

  async #declareAll(): Promise<void> {
    for (const declare of this.#staged.declarations.splice(0)) await declare()
  }

  async #finish(options: CallOptions): Promise<boolean> {
    const { assumedOrigin, wakes } = this.#staged
    if (assumedOrigin !== undefined) {
      await this.#jobs.awaitClock(options)
      if (this.#jobs.shiftSince(assumedOrigin) !== 0) return false
    }
    await this.#declareAll()
    for (const [group, step] of wakes.steps(() => this.#jobs.stamp()))
      this.#attempt.include(this.#jobs.namespace, statusKey(group), step)
    return true
  }
}

/** Ends a claim with the move of its job. False if the claim has ended before. */
export async function endClaim(jobs: JobTable, claim: JobClaim, moveOf: (job: JobRecord) => Move): Promise<boolean> {
  if (!claim.record.everyMs) return await jobs.endClaim(claim, moveOf(claim.record))
  try {
    return await StagedJobs.endClaim(jobs, claim, moveOf, () => Promise.resolve(true), {})
  } catch (error) {
    if (hasCode(error, 'FENCED')) return false
    throw error
  }
}
