// The atomic steps that move a job between its states. Each is a transaction on the keys of `queue-keys.ts`, and
// claims and completions of several jobs are nested in one.
//
//   add ──► due ──claim──► active ──complete──► gone
//            ▲               │
//            ├────release────┤
//            └─retry─ dead ◄─┘
//
// Invariants:
// - A job has one position, and each step that changes it requires the old one. Each step but a claim also writes or
//   deletes the record. So an unchanged record and position mean that nothing has happened to the job.
// - A claim is identified by the revision that created its key. Each step that ends it requires that key at that
//   revision and deletes it. So at most one of them is applied for a claim, and all can be repeated safely.
// - A worker can claim only while it is registered (`registration.ts`). Names of workers are never used again. So once
//   a registration is gone, the claims under its name are final, and any worker may release them.
import type { Env } from '../../base/env.ts'
import type { Namespace } from '../../client/encoding.ts'
import type { Lock } from '../../client/lock/lock.ts'
import type { CallOptions, FencingRef } from '../../client/options.ts'
import type { Entry } from '../../client/results.ts'
import type { SessionClient } from '../../client/session-client.ts'
import type { Store } from '../../client/store.ts'
import { type Comparison, cmp } from '../../client/txn/comparisons.ts'
import type { TxnAnswer } from '../../client/txn/encode-txn.ts'
import { op } from '../../client/txn/operations.ts'
import { hasCode } from '../format/error-text.ts'
import {
  completingMove,
  dyingMove,
  type KeyWrite,
  leaving,
  type Move,
  type Operation,
  operationsOf,
  promotingMove,
  type Step,
  wakeIfResting,
  when,
  withWrites
} from '../format/job-moves.ts'
import { emptyValue, isMalformed, type JobRecord, recordOf, type Terms } from '../format/job-record.ts'
import { claimKey, jobKey, parseClaimKey, pausedKey, type Stamp, type Waiting } from '../format/queue-keys.ts'
import { keepReserve, reviewReserve, spendReserve } from '../format/reserve.ts'

/** A key of a lane or a line, as a worker has read it. */
export interface Candidate extends Waiting {
  readonly key: string
  readonly modRevision: number
  readonly terms: Terms
}

/** A worker, for as long as its claims last. */
export interface Registration {
  readonly name: string
  /** Aborts before the registration can expire. */
  readonly signal: AbortSignal
  /** What a claim requires. */
  readonly fencing: FencingRef | undefined
  readonly conditions: readonly Comparison<Uint8Array>[]
  release(): Promise<void>
}

export interface Claim {
  readonly id: string
  readonly key: string
  readonly group: string | undefined
  /** The revision at which `key` was created. */
  readonly token: number
  /** Null if something other than a queue has deleted it: there is no job to run then. */
  readonly record: JobRecord | null
}

/** A claim with a job to run. */
export interface JobClaim extends Claim {
  readonly record: JobRecord
}

/** Jobs that are claimed together or not at all, with the further conditions and writes of their group. */
export interface Selection {
  readonly jobs: readonly Candidate[]
  readonly group?: string
  readonly conditions?: readonly Comparison<Uint8Array>[]
  readonly operations?: readonly Operation[]
}

/** Completions that are sent together. */
interface Completions {
  readonly steps: Step[]
  readonly committed: Promise<readonly TxnAnswer[]>
}

/** This many claims fit into one command even with the longest keys. */
export const jobsPerTransaction = 32

/** The jobs of one queue in the store. */
export class JobTable {
  /** The keys of the queue. */
  readonly store: Store<Uint8Array>
  readonly namespace: Namespace
  readonly session: SessionClient
  readonly env: Env
  #lastStamp: Stamp = { time: 0, order: 0 }
  /** Null once they are sent. */
  #completions: Completions | null = null
  #isShortOfRoom = false

  constructor(store: Store<Uint8Array>) {
    const { session, namespace } = store.internals
    this.store = store
    this.namespace = namespace
    this.session = session
    this.env = session.context.env
  }

  /** Unix milliseconds. Cluster time cannot serve: it stands still while the cluster has no leader. */
  now(): number {
    return Math.floor(this.env.wallClock?.() ?? this.env.now())
  }

  stamp(): Stamp {
    const time = this.now()
    const order = time === this.#lastStamp.time ? this.#lastStamp.order + 1 : 0
    this.#lastStamp = { time, order, revision: this.session.context.seenRevision }
    return this.#lastStamp
  }

  /** Begins with the time, so that the keys of new jobs lie close together on disk. */
  newId(): string {
    const random = (): string =>
      this.env
        .random(36 ** 6)
        .toString(36)
        .padStart(6, '0')
    return `${this.now().toString(36)}${random()}${random()}`
  }

  /**
   * Claims up to `jobsPerTransaction` jobs. The result has the claims of each selection; null if another worker was
   * faster or the queue is paused. Rejects with FENCED if the registration is gone. With `isRetry`, an earlier call for
   * these selections may have been applied, in which case this one returns those claims.
   */
  async claim(
    selections: readonly Selection[],
    registration: Registration,
    isRetry: boolean
  ): Promise<(Claim[] | null)[]> {
    let readsRecords = true
    const commit = async () => {
      const steps = selections.map(selection => claimStep(selection, registration.name, readsRecords))
      return await this.#withReserve(steps, 1, all =>
        this.store
          .txn()
          .if(cmp(pausedKey).absent(), ...registration.conditions)
          .then(...all)
          .commit({ fencing: registration.fencing })
      )
    }
    // The data of the jobs can exceed what one transaction may read.
    const { responses, revision } = await commit().catch((error: unknown) => {
      if (!hasCode(error, 'TOO_LARGE')) throw error
      readsRecords = false
      return commit()
    })
    const claimsOf = async ({ jobs, group }: Selection, at: number): Promise<Claim[] | null> => {
      const answer = (responses as readonly TxnAnswer[])[at]
      const keys = jobs.map(({ id }) => claimKey(registration.name, id, group))
      if (answer?.succeeded === true && readsRecords)
        return keys.map((key, index) => claimOf(key, revision, answer.responses[index] as Entry<Uint8Array> | null))
      if (answer?.succeeded !== true && !isRetry) return null
      const claims = (await Promise.all(keys.map(key => this.readClaim(key)))).filter(claim => claim !== null)
      return claims.length === 0 ? null : claims
    }
    return await Promise.all(selections.map(claimsOf))
  }

  /** Null if the claim has ended. */
  async readClaim(key: string): Promise<Claim | null> {
    const [active = null, job = null] = await this.store.getMany([key, jobKey(parseClaimKey(key).id)])
    return active === null ? null : claimOf(key, active.createRevision, job)
  }

  /** False if the claim has ended before. Plain completions of one turn of the event loop share a transaction. */
  complete(claim: JobClaim, result: readonly KeyWrite[]): Promise<boolean> {
    const move = withWrites(completingMove(claim.id, claim.record, this.stamp()), result)
    // A quota can refuse what writes a value, and a transaction can wake a group only once.
    if (claim.group !== undefined || move.writes.some(({ value }) => value !== null)) return this.endClaim(claim, move)
    if (this.#completions === null || this.#completions.steps.length === jobsPerTransaction)
      this.#completions = this.#gatherCompletions()
    const { steps, committed } = this.#completions
    const at = steps.push(this.#endOf(claim, move)) - 1
    return committed.then(responses => responses[at]!.succeeded)
  }

  /** False if the claim has ended before. */
  async endClaim(claim: Claim, move: Move): Promise<boolean> {
    const end = this.#endOf(claim, move)
    const [answer] = await (claim.group === undefined
      ? this.commit([end])
      : this.#withReserve([end], 1, all => this.commit(all)))
    return answer!.succeeded
  }

  /** Moves a scheduled job whose time has come to the ready jobs or to its line, unless another worker was faster. */
  async promote({ id, key, modRevision, time, terms }: Candidate): Promise<void> {
    const record = recordOf(await this.store.get(jobKey(id)))
    const stamp = this.stamp()
    let move = leaving(key, terms)
    if (record !== null && isMalformed(record)) move = withWrites(move, dyingMove(id, record, stamp, 0).writes)
    else if (record !== null) move = promotingMove(id, { ...record, position: key }, terms, { ...stamp, time })
    const step = when([cmp(key).modRevision.eq(modRevision)], operationsOf(move, stamp))
    await this.#withReserve([step], 0.5, all => this.commit(all))
  }

  async commit(steps: readonly Step[], options: CallOptions = {}): Promise<readonly TxnAnswer[]> {
    return (
      await this.store
        .txn()
        .then(...steps)
        .commit(options)
    ).responses
  }

  /** A lock of a worker. Once a quota has refused one, the reserve has the first claim to new room. */
  async lock(name: string, options: { readonly ttl: number; readonly signal: AbortSignal }): Promise<Lock> {
    try {
      if (this.#isShortOfRoom) await this.commit([reviewReserve(keepReserve())], { signal: options.signal })
      this.#isShortOfRoom = false
      return await this.store.lock(name, options)
    } catch (error) {
      this.#isShortOfRoom ||= hasCode(error, 'QUOTA_EXCEEDED')
      throw error
    }
  }

  /**
   * Yields the keys below `prefix` that are put or deleted. The first list is empty: every change after it is reported,
   * so the caller reads the current state then. Ends if the watch has fallen behind the history.
   */
  async *changes(prefix: string, type: 'put' | 'delete', signal: AbortSignal): AsyncGenerator<readonly string[], void> {
    // A watch without a revision would delay the writes of the whole client until it has begun.
    const { revision } = await this.store.read(prefix, { signal })
    yield []
    yield* this.changesAfter(revision, prefix, type, signal)
  }

  async *changesAfter(
    revision: number,
    prefix: string,
    type: 'put' | 'delete',
    signal: AbortSignal
  ): AsyncGenerator<readonly string[], void> {
    try {
      for await (const { changes } of this.store.watch({
        prefix,
        filter: [type],
        fromRevision: revision + 1,
        lost: 'throw',
        signal
      })) {
        yield changes.map(({ entry }) => entry.key)
      }
    } catch (error) {
      if (!hasCode(error, 'COMPACTED')) throw error
    }
  }

  /** Repeats steps that a quota refuses, with the deletion of this share of the reserve. */
  async #withReserve<T>(
    steps: readonly Step[],
    share: number,
    commit: (steps: readonly Step[]) => Promise<T>
  ): Promise<T> {
    try {
      return await commit(steps)
    } catch (error) {
      if (!hasCode(error, 'QUOTA_EXCEEDED')) throw error
      this.#isShortOfRoom = true
      return await commit([...steps, spendReserve(share)])
    }
  }

  #endOf({ key, token, group }: Claim, move: Move): Step {
    const stamp = this.stamp()
    const operations = [op.delete(key), ...operationsOf(move, stamp)]
    if (group !== undefined && move.wakes !== group) operations.push(wakeIfResting(group, move.priority ?? 0, stamp))
    return when([cmp(key).createRevision.eq(token)], operations)
  }

  #gatherCompletions(): Completions {
    const steps: Step[] = []
    const committed = new Promise<readonly TxnAnswer[]>(resolve =>
      this.env.defer(() => {
        if (this.#completions?.steps === steps) this.#completions = null
        resolve(this.commit(steps))
      })
    )
    return { steps, committed }
  }
}

export function hasJob(claim: Claim): claim is JobClaim {
  return claim.record !== null
}

function claimStep({ jobs, group, conditions = [], operations = [] }: Selection, worker: string, reads: boolean): Step {
  return when(
    [...jobs.map(({ key, modRevision }) => cmp(key).modRevision.eq(modRevision)), ...conditions],
    [
      ...(reads ? jobs.map(({ id }) => op.get(jobKey(id))) : []),
      ...jobs.flatMap(({ id, key }) => [op.delete(key), op.put(claimKey(worker, id, group), emptyValue)]),
      ...operations
    ]
  )
}

function claimOf(key: string, token: number, job: Entry<Uint8Array> | null): Claim {
  const { id, group } = parseClaimKey(key)
  return { id, key, group, token, record: recordOf(job) }
}
