// Changes jobs within an optimistic transaction, which may also write the data of the application.
import { compareBytes } from '../../base/bytes.ts'
import { hasCode, refuseInput, StrettoError } from '../../base/errors/errors.ts'
import { quote } from '../../base/errors/message-text.ts'
import type { CallOptions, FencingRef, WriteOptions } from '../../client/options.ts'
import type { Entry } from '../../client/results.ts'
import type { Transaction } from '../../client/txn/optimistic-txn.ts'
import type { TransactionAttempt } from '../../client/txn/transaction-attempt.ts'
import { ambiguityOf, warnOfAmbiguity } from '../cron-checks.ts'
import { reviewStep } from '../format/group-tickets.ts'
import {
  addingMove,
  completingMove,
  type KeyWrite,
  leaving,
  type Move,
  nextRunMove,
  promotingMove,
  replacingMove,
  waitingMove,
  withoutFailures,
  withWrites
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
  replacementKey,
  resultKey,
  type Stamp,
  statusKey
} from '../format/queue-keys.ts'
import { decodeReplacement, replacementWrite, takeoverMove } from '../format/replacements.ts'
import {
  correctedRunTime,
  hasSameDefinition,
  hasSameTiming,
  isParked,
  nextRunTime,
  tryNextRunTime,
  withDefinition,
  withExtraRun
} from '../format/schedule-times.ts'
import type { JobTransaction } from '../queue-options.ts'
import { findPosition } from './job-listing.ts'
import { type JobClaim, type JobTable, wakeAfter } from './job-table.ts'
import { StagedChanges } from './staged-changes.ts'

/** What `declare` has done. The id is `taken` if it belongs to a job that is no schedule. */
export type Declaration = 'added' | 'updated' | 'unchanged' | 'taken'

/** The options of `endClaimWith`. */
interface EndOptions extends CallOptions {
  /** Saves a round trip unless the job has a replacement. If it has one, `body` first runs as if it had none. */
  readonly isOptimistic?: boolean
  /** The attempt has succeeded. */
  readonly isCompletion?: boolean
}

/** The lifetime of the key that notifies a worker of the removal of its job. A live worker sees it much sooner. */
const noticeTtlMs = 10_000

/** The jobs of one queue in one attempt of a transaction. */
export class StagedJobs {
  /** For the functions of the application, which must not reach the keys of the queue. */
  readonly forHandler: JobTransaction = { in: participant => this.#tx.in(participant) }
  readonly changes: StagedChanges
  readonly #tx: Transaction<Uint8Array>
  readonly #jobs: JobTable
  readonly #attempt: TransactionAttempt

  /** @throws StrettoError BAD_REQUEST if the transaction belongs to another client */
  constructor(jobs: JobTable, attempt: TransactionAttempt) {
    this.changes = StagedChanges.of(jobs, attempt)
    this.#tx = this.changes.tx
    this.#jobs = jobs
    this.#attempt = attempt
  }

  static transact<T>(
    jobs: JobTable,
    body: (staged: StagedJobs) => Promise<T>,
    options: WriteOptions & { readonly fencing?: FencingRef }
  ): Promise<T> {
    return jobs.store.transact(
      tx => body(tx.in({ joinTransaction: attempt => new StagedJobs(jobs, attempt) })),
      options
    )
  }

  /**
   * Ends a claim together with the writes of `body`. If the job has a replacement, that takes over, and `moveOf` is not
   * called. Rejects with FENCED if the claim has ended before.
   */
  static endClaimWith<T>(
    jobs: JobTable,
    claim: JobClaim,
    moveOf: (job: JobRecord) => Move,
    body: (staged: StagedJobs, isReplaced: boolean) => Promise<T>,
    { isOptimistic = false, isCompletion = false, ...options }: EndOptions
  ): Promise<T> {
    let runs = 0
    const run = async (staged: StagedJobs): Promise<T> =>
      await body(staged, await staged.#stageEnd(claim, moveOf, isCompletion, isOptimistic && runs++ === 0))
    const fencing = { key: jobs.namespace.toStoredKey(claim.key), fencingToken: claim.token }
    return StagedJobs.transact(jobs, run, { ...options, fencing })
  }

  apply(move: Move): void {
    this.changes.apply(move)
  }

  /**
   * Adds a job in place of whatever has its id, except a schedule. It waits for the end of an active attempt.
   * @param time - When the job is due; null for immediately.
   */
  async replace(id: string, job: JobRecord, time: number | null, stamp: Stamp): Promise<void> {
    const { record, replacement } = await this.#read(id)
    if (record?.everyMs && record.isLast !== true)
      refuseInput(`the id ${quote(id)} belongs to a schedule; change it with \`schedule\`, or \`unschedule\` it first`)
    if (record !== null && !(await this.#vacate(id, record, false)))
      return this.apply({ writes: [replacementWrite(id, { ...job, follows: record.nonce }, stamp, time)] })
    this.#delete(replacement)
    this.apply(record === null ? addingMove(id, job, stamp, time, false) : replacingMove(id, record, job, stamp, time))
  }

  /** Lets the replacement with this id take over, unless the earlier job is active. */
  async adoptReplacement(id: string): Promise<void> {
    const { record, replacement } = await this.#read(id)
    if (replacement !== null && (record === null || (await this.#vacate(id, record, true))))
      this.apply(takeoverMove(id, replacement.value, this.#jobs.stamp()))
  }

  /**
   * Adds a schedule, or gives the one with this id the data and options of `declared`.
   * @param time - When the first run of a new schedule is due; null for immediately. If the interval or the cron
   * expression of an existing schedule changes, its next run is not moved to before this time.
   * @param stamp - Taken when the user made the call, so that the schedule keeps its order among the jobs of the same
   * transaction.
   */
  async declare(id: string, declared: JobRecord, time: number | null, stamp: Stamp): Promise<Declaration> {
    const { entry, record: stored, replacement } = await this.#read(id)
    if (replacement !== null) return 'taken'
    const ambiguity = ambiguityOf(declared)
    if (ambiguity !== null) {
      // Programs declare their schedules at each start, which must not fail for one that an earlier release has stored.
      if (stored === null || !hasSameTiming(stored, declared)) refuseInput(ambiguity)
      warnOfAmbiguity(id, ambiguity)
    }
    if (entry === null) {
      this.apply(addingMove(id, declared, stamp, time, false))
      return 'added'
    }
    if (!stored?.everyMs) return 'taken'
    const keepsTimes = hasSameTiming(stored, declared) && stored.isLast !== true
    const job = withDefinition(stored, { ...declared, regularAt: keepsTimes ? stored.regularAt : (time ?? undefined) })
    if (keepsTimes && (await this.#correctNextRun(id, job, time))) return 'updated'
    if (hasSameDefinition(stored, declared)) return 'unchanged'
    const position = await this.#tx.get(stored.position)
    // The worker of an active schedule reads the record again when the run ends.
    if (position === null) this.apply({ writes: [{ key: jobKey(id), value: encodeJob(job) }] })
    else this.#reschedule(id, position, stored, job, time)
    return 'updated'
  }

  /** Removes a schedule, and lets a run that is active finish. False if no schedule has this id. */
  async unschedule(id: string): Promise<boolean> {
    await this.changes.settle(id)
    const record = recordOf(await this.#tx.get(jobKey(id)))
    if (!record?.everyMs || record.isLast === true) return false
    if (!(await this.remove(id, false)))
      this.apply({ writes: [{ key: jobKey(id), value: encodeJob({ ...record, isLast: true }) }] })
    return true
  }

  /** Gives a parked schedule its right time. Returns an error to report if this process cannot compute it either. */
  async unpark(id: string): Promise<StrettoError | null> {
    const record = recordOf(await this.#tx.get(jobKey(id)))
    if (record === null || !isParked(record) || (await this.#tx.get(record.position)) === null) return null
    if (tryNextRunTime(record, this.#jobs.now()) === null) {
      const timing = `${quote(record.cron!)} in the time zone ${quote(record.timeZone ?? 'UTC')}`
      const advice = 'it rests until a worker runs that can, such as one with a newer Node'
      return new StrettoError(
        'BAD_REQUEST',
        `this worker cannot plan the schedule ${quote(id)} for ${timing}; ${advice}`
      )
    }
    this.apply(leaving(record.position, {}))
    this.apply(nextRunMove(id, record, this.#jobs.stamp()))
    return null
  }

  /**
   * False if the job is unknown, active without `force`, or completed. An active job loses its replacement all the
   * same, and a completed one gives up its id and result.
   */
  async remove(id: string, force: boolean): Promise<boolean> {
    await this.changes.settle(id)
    const { entry, record, replacement } = await this.#read(id)
    this.#delete(replacement)
    const deletion = { key: jobKey(id), value: null }
    if (record === null) {
      if ((entry ?? replacement ?? (await this.#tx.get(resultKey(id)))) !== null)
        this.apply({ writes: [deletion, { key: resultKey(id), value: null }] })
      return replacement !== null
    }
    if (!(await this.#vacate(id, record, false))) {
      if (!force) return false
      await this.#cancel(id, record)
    }
    this.apply({ writes: [deletion] })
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
    const { record, replacement } = await this.#read(id)
    this.changes.requireClock()
    const stamp = this.#jobs.stamp()
    if (replacement !== null) {
      const job = decodeReplacement(replacement.value)
      if (job.time > stamp.time) this.apply({ writes: [replacementWrite(id, job, stamp, null)] })
      return true
    }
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
    this.#attempt.beginWrite().include(this.#jobs.namespace, statusKey(group), reviewStep(group, this.#jobs.stamp()))
  }

  /** Plans a run again that a clock which was ahead has put too late. False if the run is active or keeps its time. */
  async #correctNextRun(id: string, job: JobRecord, begin: number | null): Promise<boolean> {
    const plannedAt = correctedRunTime(job, this.#jobs.now(), begin)
    if (plannedAt === null || !(await this.#vacate(id, job, false))) return false
    this.apply(waitingMove(id, { ...job, plannedAt }, this.#jobs.stamp(), plannedAt))
    return true
  }

  /** Moves a schedule that is not active to the position for its new definition, `job`. */
  #reschedule(id: string, position: Entry<Uint8Array>, stored: JobRecord, job: JobRecord, begin: number | null): void {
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
    const regular = { ...job, regularAt: undefined, workerPlannedAt: undefined }
    const next = Math.max(begin ?? 0, nextRunTime({ ...regular, plannedAt: stamp.time }, stamp.time))
    const plannedAt = job.cron === undefined ? Math.min(next, stored.time) : next
    this.apply(waitingMove(id, { ...regular, plannedAt }, stamp, plannedAt))
  }

  /** `entry` has the record, which is null if the id is only remembered. */
  async #read(id: string) {
    const [entry = null, replacement = null] = await this.#tx.getMany([jobKey(id), replacementKey(id)])
    return { entry, record: recordOf(entry), replacement }
  }

  #delete(entry: Entry<Uint8Array> | null): void {
    if (entry !== null) this.#tx.delete(entry.key)
  }

  /**
   * Deletes the position of a job. False if the job is active.
   * @param verifiesClaim - Otherwise a job that has left its position counts as active, which saves the search.
   */
  async #vacate(id: string, record: JobRecord, verifiesClaim: boolean): Promise<boolean> {
    const known = isMalformed(record) ? null : await this.#tx.get(record.position)
    if (known === null && !isMalformed(record) && !verifiesClaim) return false
    // The search reads outside the transaction. That is safe: if the job moves afterwards, its record or its position
    // changes, and the transaction runs again.
    const position = known ?? (await findPosition(this.#jobs, id, isMalformed(record)))
    if (position === null) return true
    if (isClaimKey(position.key)) return false
    if (known === null) await this.#tx.get(position.key)
    this.apply(leaving(position.key, decodeTerms(position.value)))
    return true
  }

  /** Deletes the claim of an active job, and notifies its worker. */
  async #cancel(id: string, record: JobRecord): Promise<void> {
    const claim = await findPosition(this.#jobs, id, false)
    if (claim === null) return
    const { worker, group } = parseClaimKey(claim.key)
    const notice = { key: cancelKey(worker, id, claim.createRevision), value: emptyValue, ttl: noticeTtlMs }
    this.apply({ writes: [{ key: claim.key, value: null }, notice], wake: wakeAfter({ group, record }) })
  }

  /** Returns whether a replacement takes over. */
  async #stageEnd(
    claim: JobClaim,
    moveOf: (job: JobRecord) => Move,
    isCompletion: boolean,
    assumesNoReplacement: boolean
  ): Promise<boolean> {
    const { id, key, record } = claim
    let [job, replacement]: [JobRecord, Entry<Uint8Array> | null] = [record, null]
    if (record.everyMs) {
      // A schedule may have been declared again during its run.
      const stored = await this.#read(id)
      if (stored.record?.everyMs) job = withDefinition(record, stored.record)
      replacement = stored.replacement
    } else if (assumesNoReplacement) this.#attempt.assumeAbsent(this.#jobs.namespace, replacementKey(id))
    else replacement = await this.#tx.get(replacementKey(id))
    if (replacement === null) this.changes.apply(moveOf(job), 'retained')
    else this.apply(takeoverMove(id, replacement.value, this.#jobs.stamp(), isCompletion))
    this.apply({ writes: [{ key, value: null }], wake: wakeAfter(claim) })
    return replacement !== null
  }
}

/** Ends a claim with the move of its job, or lets its replacement take over. False if the claim has ended before. */
export async function releaseClaim(
  jobs: JobTable,
  claim: JobClaim,
  moveOf: (job: JobRecord) => Move
): Promise<boolean> {
  if (!claim.record.everyMs && (await jobs.commitEnd(claim, moveOf(claim.record)))) return true
  return await readAndEndClaim(jobs, claim, moveOf)
}

/** Completes a job as `releaseClaim` would, but usually in one transaction with other jobs. */
export async function completeClaim(jobs: JobTable, claim: JobClaim, result: readonly KeyWrite[]): Promise<boolean> {
  if (!claim.record.everyMs && (await jobs.complete(claim, result))) return true
  const moveOf = (job: JobRecord): Move => withWrites(completingMove(claim.id, job, jobs.stamp()), result)
  return await readAndEndClaim(jobs, claim, moveOf, { isCompletion: true })
}

async function readAndEndClaim(
  jobs: JobTable,
  claim: JobClaim,
  moveOf: (job: JobRecord) => Move,
  options: EndOptions = {}
): Promise<boolean> {
  try {
    return await StagedJobs.endClaimWith(jobs, claim, moveOf, () => Promise.resolve(true), options)
  } catch (error) {
    if (hasCode(error, 'FENCED')) return false
    throw error
  }
}
