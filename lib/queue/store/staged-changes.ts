// Collects the changes that one attempt of a transaction makes to one queue, and completes them before the commit.
// The calls for one id take effect in the order in which they were made, although some of them have to read first.
import { refuseInput } from '../../base/errors/errors.ts'
import { quote } from '../../base/errors/message-text.ts'
import type { CallOptions } from '../../client/options.ts'
import type { Transaction } from '../../client/txn/optimistic-txn.ts'
import type { Completion, TransactionAttempt } from '../../client/txn/transaction-attempt.ts'
import { toBinaryString } from '../../client/values/encoding.ts'
import { Wakes } from '../format/group-tickets.ts'
import { isIdFree, type Move, writeOperationsOf } from '../format/job-moves.ts'
import { jobKey, replacementKey, statusKey } from '../format/queue-keys.ts'
import { when } from '../format/steps.ts'
import type { JobTable } from './job-table.ts'

/** What the transaction has made of an id. The job whose attempt it ends may have `retained` its own id. */
type IdState = 'free' | 'taken' | 'retained'

/** The changes by attempt and queue prefix. Each `tx.in` returns a new object, and all must share them. */
const changesByAttempt = new WeakMap<TransactionAttempt, Map<string, StagedChanges>>()

/** The changes of one queue in one attempt of a transaction. */
export class StagedChanges implements Completion {
  readonly tx: Transaction<Uint8Array>
  readonly #jobs: JobTable
  readonly #attempt: TransactionAttempt
  #wakes = new Wakes()
  /** By the key of the record. */
  #idStates = new Map<string, IdState>()
  /** The additions whose condition is left to the commit, by id. */
  #additions = new Map<string, Move>()
  /** The steps of synchronous calls that need a read, by id. */
  #deferred = new Map<string, (() => Promise<unknown>)[]>()
  /**
   * The `JobTable.clockOrigin` with which the transaction has computed times, if the nodes had not reported their time
   * yet. If it turns out to be wrong, the transaction runs again.
   */
  #assumedOrigin: number | undefined
  /** Returns to the state that the function has left, so that the completion can be repeated. */
  #restore: (() => void) | undefined

  private constructor(jobs: JobTable, attempt: TransactionAttempt) {
    this.tx = jobs.store.joinTransaction(attempt)
    this.#jobs = jobs
    this.#attempt = attempt
    attempt.completions.push(this)
  }

  /** @throws StrettoError BAD_REQUEST if the transaction belongs to another client */
  static of(jobs: JobTable, attempt: TransactionAttempt): StagedChanges {
    attempt.checkClient(jobs.session)
    const queues = changesByAttempt.get(attempt) ?? new Map<string, StagedChanges>()
    const prefix = toBinaryString(jobs.namespace.prefix)
    const changes = queues.get(prefix) ?? new StagedChanges(jobs, attempt)
    changesByAttempt.set(attempt, queues.set(prefix, changes))
    return changes
  }

  /** @param idState - The state of the ids whose records the move writes. */
  apply({ writes, wake }: Move, idState: IdState = 'taken'): void {
    for (const { key, value, ttl } of writes) {
      if (value === null) this.tx.delete(key)
      else this.tx.put(key, value, { ttl })
      if (key.startsWith(jobKey(''))) this.#idStates.set(key, value === null ? 'free' : idState)
    }
    if (wake !== undefined) this.#wakes.add(wake)
  }

  /** Runs the transaction again if the nodes report another time than the one that it has computed with. */
  requireClock(): void {
    if (!this.#jobs.clock.isKnown) this.#assumedOrigin ??= this.#jobs.clockOrigin
  }

  /** Adds a job unless its id is taken at the commit. It reads nothing, so it causes no conflict. */
  add(id: string, move: Move, isNewId: boolean): void {
    this.#attempt.beginWrite()
    const state = this.#idStates.get(jobKey(id))
    if (state === 'free') return this.apply(move)
    if (state === 'taken' || this.#additions.has(id)) return
    if (state === 'retained') {
      refuseInput(
        `the job ${quote(id)} cannot add its own id, which stays taken while it is remembered, repeats or is dead; ` +
          'use `replace: true`, `job.postpone` or another id'
      )
    }
    this.#attempt.writes.include(
      this.#jobs.namespace,
      jobKey(id),
      when(isIdFree(id, isNewId), writeOperationsOf(move.writes))
    )
    this.#additions.set(id, move)
    this.apply({ writes: [], wake: move.wake })
  }

  /** Runs a step that takes an id and needs a read: in `settle`, or when the function of the transaction returns. */
  defer(id: string, step: () => Promise<unknown>): void {
    this.#attempt.beginWrite()
    this.#idStates.set(jobKey(id), 'taken')
    this.#deferred.set(id, [...(this.#deferred.get(id) ?? []), step])
  }

  /** Runs the deferred steps for an id, so that the reads of the transaction see their effects. */
  async settle(id: string): Promise<void> {
    const [addition, steps] = [this.#additions.get(id), this.#deferred.get(id)]
    if (steps === undefined) return
    this.#additions.delete(id)
    this.#deferred.delete(id)
    // The steps must see an addition that came before them, so its condition cannot be left to the commit.
    if (addition !== undefined) {
      this.#attempt.writes.exclude(this.#jobs.namespace, jobKey(id))
      const entries = await this.tx.getMany([jobKey(id), replacementKey(id)])
      if (entries.every(entry => entry === null)) this.apply(addition)
    }
    for (const step of steps) await step()
  }

  async complete(options: CallOptions): Promise<boolean> {
    const jobs = this.#jobs
    this.#restore ??= this.#checkpoint()
    this.#restore()
    if (this.#assumedOrigin !== undefined) {
      await jobs.awaitClock(options)
      if (jobs.shiftSince(this.#assumedOrigin) !== 0) return false
    }
    // Different ids are independent of each other, so their reads share round trips.
    await Promise.all([...this.#deferred.keys()].map(id => this.settle(id)))
    for (const [group, step] of this.#wakes.steps(() => jobs.stamp()))
      this.#attempt.beginWrite().include(jobs.namespace, statusKey(group), step)
    return true
  }

  #checkpoint(): () => void {
    const [wakes, idStates, additions, deferred] = [this.#wakes, this.#idStates, this.#additions, this.#deferred]
    return () => {
      this.#wakes = wakes.copy()
      this.#idStates = new Map(idStates)
      this.#additions = new Map(additions)
      this.#deferred = new Map(deferred)
    }
  }
}
