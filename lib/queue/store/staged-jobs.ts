// Changes jobs within an optimistic transaction, which may also write the data of the application.
import { refuseInput } from '../../base/errors.ts'
import { quote } from '../../base/message-text.ts'
import { toBinaryString } from '../../client/encoding.ts'
import type { CallOptions } from '../../client/options.ts'
import { cmp } from '../../client/txn/comparisons.ts'
import type { Transaction } from '../../client/txn/optimistic-txn.ts'
import type { TransactionAttempt } from '../../client/txn/transaction-attempt.ts'
import {
  aheadOfPlan,
  leaving,
  type Move,
  operationsOf,
  promotingMove,
  waitingMove,
  wake,
  wakeIfResting,
  when,
  withoutFailures,
  withWrites
} from '../format/job-moves.ts'
import { decodeTerms, emptyValue, isMalformed, recordOf } from '../format/job-record.ts'
import {
  cancelKey,
  deadKey,
  isClaimKey,
  isDue,
  jobKey,
  parseClaimKey,
  parseWaiting,
  turnKey
} from '../format/queue-keys.ts'
import type { JobTransaction } from '../queue-options.ts'
import { findPosition } from './job-listing.ts'
import type { Claim, JobTable } from './job-table.ts'

/** What a transaction has written to the key of a record: whether the id is free after it. */
type FreedIds = Map<string, boolean>

/** By attempt, because each call of `tx.in` makes a new view, also of the same queue. */
const freedIds = new WeakMap<TransactionAttempt, FreedIds>()
/** A worker reads its notice within moments or not at all. */
const noticeTtlMs = 10_000

/** The jobs of one queue in one attempt of a transaction. */
export class StagedJobs {
  /** For the functions of the application, which must not reach the keys of the queue. */
  readonly forHandler: JobTransaction = { in: participant => this.#tx.in(participant) }
  readonly #tx: Transaction<Uint8Array>
  readonly #jobs: JobTable
  readonly #attempt: TransactionAttempt
  readonly #freedIds: FreedIds

  /** @throws StrettoError BAD_REQUEST if the transaction belongs to another client */
  constructor(jobs: JobTable, attempt: TransactionAttempt) {
    this.#tx = jobs.store.joinTransaction(attempt)
    this.#jobs = jobs
    this.#attempt = attempt
    this.#freedIds = freedIds.get(attempt) ?? new Map()
    freedIds.set(attempt, this.#freedIds)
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
    { key, token, group }: Claim,
    move: Move,
    body: (staged: StagedJobs) => Promise<T>,
    options: CallOptions
  ): Promise<T> {
    const run = async (staged: StagedJobs): Promise<T> => {
      staged.apply(withWrites(move, [{ key, value: null }]))
      const result = await body(staged)
      // Last, because only the first wake of a group counts, and that of a job which `body` adds does more.
      if (group !== undefined)
        staged.#attempt.include(jobs.namespace, turnKey(group), wakeIfResting(group, move.priority ?? 0, jobs.stamp()))
      return result
    }
    const fencing = { key: jobs.namespace.toStoredKey(key), fencingToken: token }
    return StagedJobs.transact(jobs, run, { ...options, fencing })
  }

  apply(move: Move): void {
    for (const { key, value, ttl } of move.writes) {
      if (value === null) this.#tx.delete(key)
      else this.#tx.put(key, value, { ttl })
      if (key.startsWith(jobKey(''))) this.#freedIds.set(this.#fullName(key), value === null)
    }
    this.#wake(move)
  }

  /** Adds a job unless its id is taken at the commit. It reads nothing, so it causes no conflict. */
  add(id: string, move: Move): void {
    const name = this.#fullName(jobKey(id))
    const isFreed = this.#freedIds.get(name)
    if (isFreed === true) {
      this.apply(move)
      // A second addition of this id is ignored, as it is outside of a transaction.
      return void this.#freedIds.delete(name)
    }
    if (isFreed === false) {
      refuseInput(
        `the job ${quote(id)} cannot add its own id, which stays taken while it is remembered, repeats or is dead; ` +
          'remove it first, or use `job.postpone`, `remember: 0` or another id'
      )
    }
    const addition = when([cmp(jobKey(id)).absent()], operationsOf({ writes: move.writes }, this.#jobs.stamp()))
    this.#attempt.include(this.#jobs.namespace, jobKey(id), addition)
    this.#wake(move)
  }

  /** False if the job is completed or unknown, or active without `force`. */
  async remove(id: string, force: boolean): Promise<boolean> {
    const record = recordOf(await this.#tx.get(jobKey(id)))
    if (record === null) return false
    const known = isMalformed(record) ? null : await this.#tx.get(record.position)
    if (known === null && !isMalformed(record) && !force) return false
    // The search is no part of the snapshot. If the job has moved since then, its record or its position conflicts.
    const position = known ?? (await findPosition(this.#jobs, id, isMalformed(record)))
    const deletion = [{ key: jobKey(id), value: null }]
    if (position === null) this.apply({ writes: deletion })
    else if (!isClaimKey(position.key)) {
      if (known === null) await this.#tx.get(position.key)
      this.apply(withWrites(leaving(position.key, decodeTerms(position.value)), deletion))
    } else if (force) {
      const { worker, group } = parseClaimKey(position.key)
      const notice = { key: cancelKey(worker, id, position.createRevision), value: emptyValue, ttl: noticeTtlMs }
      this.apply({ writes: [...deletion, { key: position.key, value: null }, notice], wakes: group })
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
    if (record?.position.startsWith('due') !== true || isDue(parseWaiting(record.position), this.#jobs.now()))
      return false
    const position = await this.#tx.get(record.position)
    if (position !== null)
      this.apply(promotingMove(id, aheadOfPlan(record), decodeTerms(position.value), this.#jobs.stamp()))
    return position !== null
  }

  #wake({ wakes, priority = 0 }: Move): void {
    if (wakes !== undefined)
      this.#attempt.include(this.#jobs.namespace, turnKey(wakes), wake(wakes, priority, this.#jobs.stamp()))
  }

  #fullName(key: string): string {
    return toBinaryString(this.#jobs.namespace.toStoredKey(key))
  }
}
