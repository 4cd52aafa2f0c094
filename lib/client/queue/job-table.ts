// The atomic steps that move a job between its states. Each is a transaction on the keys of `job-record.ts`, and
// claims and completions of several jobs are nested in one.
//
//   add ──► due ──claim──► active ──complete──► gone
//            ▲               │
//            ├────release────┤
//            └─retry─ dead ◄─┘
//
// Invariants:
// - A claim is identified by the revision that created its `active/` key. `complete` and `release` require that key at
//   that revision and delete it. So at most one of them is applied for a claim, and both can be repeated safely.
// - A worker holds a lock of its own, its registration, and can claim only while it does. Names of workers are never
//   used again. So once a registration is gone, the claims under its name are final, and any worker may release them.
import type { Env } from '../../base/env.ts'
import { StrettoError } from '../../base/errors.ts'
import type { Namespace } from '../encoding.ts'
import type { Lock } from '../lock/lock.ts'
import type { CallOptions } from '../options.ts'
import { reservedPrefix } from '../reserved-keys.ts'
import type { Entry } from '../results.ts'
import type { SessionClient } from '../session-client.ts'
import type { Store } from '../store.ts'
import { type Comparison, cmp } from '../txn/comparisons.ts'
import type { TxnAnswer } from '../txn/encode-txn.ts'
import { type Op, type OpKind, op } from '../txn/operations.ts'
import type { Transaction } from '../txn/optimistic-txn.ts'
import {
  activeKey,
  type DueJob,
  deadKey,
  decodeJob,
  dueKey,
  encodeJob,
  errorLengthMax,
  type JobRecord,
  jobKey,
  parseActiveKey,
  parseDueKey,
  timeMax
} from './job-record.ts'
import type { AddSettings } from './queue-options.ts'

/** A job in the `due/` index, as a worker has read it. */
export interface Candidate extends DueJob {
  readonly key: string
  readonly modRevision: number
}

/** The first jobs of the `due/` index at one revision, due or not. */
export interface QueueHead {
  readonly revision: number
  readonly jobs: readonly Candidate[]
}

/** A worker, for as long as it holds `lock`. */
export interface Registration {
  readonly name: string
  readonly lock: Lock
}

export interface Claim {
  readonly id: string
  readonly key: string
  /** The revision at which `key` was created. */
  readonly token: number
  readonly record: JobRecord
}

/** How a claim ends without completion. */
export interface Release {
  /** Why the attempt failed; null if it does not count as a failure. */
  readonly error: string | null
  /** Null: the job is dead. */
  readonly delayMs: number | null
}

/** The move of one job, as a nested transaction. */
type Step = Op<'txn', Uint8Array>

/** Completions that are sent together. */
interface Completions {
  readonly steps: Step[]
  readonly committed: Promise<readonly TxnAnswer[]>
}

/** This many claims fit into one command even with the longest keys. */
export const jobsPerTransaction = 32
const nothing = new Uint8Array(0)
/** The keys of the locks whose names begin with `worker/`. */
export const registrationsPrefix = reservedPrefix('lock', 'worker/').slice(0, -1)

/** The jobs of one queue in the store. */
export class JobTable {
  /** The keys of the queue. */
  readonly store: Store<Uint8Array>
  readonly namespace: Namespace
  readonly session: SessionClient
  readonly env: Env
  /** The millisecond in which the last position was made, and how many were made in it before. */
  #orderedAt = 0
  #order = 0
  /** Null once they are sent. */
  #completions: Completions | null = null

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

  /** Begins with the time, so that the keys of new jobs lie close together on disk. */
  newId(): string {
    const random = (): string =>
      this.env
        .random(36 ** 6)
        .toString(36)
        .padStart(6, '0')
    return `${this.now().toString(36)}${random()}${random()}`
  }

  /** The operation that adds a job unless its id is taken. */
  addition(id: string, data: Uint8Array, { time, rememberMs }: AddSettings): Op<'txn', Uint8Array> {
    const due = this.#due(id, time)
    const record = encodeJob({ ...due, failures: 0, error: null, rememberMs, data })
    return when(cmp(jobKey(id)).absent(), op.put(jobKey(id), record), op.put(due.position, nothing))
  }

  async register(ttlMs: number, signal: AbortSignal): Promise<Registration> {
    const name = this.newId()
    return { name, lock: await this.store.lock(`worker/${name}`, { ttl: ttlMs, signal }) }
  }

  async head(limit: number, options: CallOptions): Promise<QueueHead> {
    const range = this.store.range({ prefix: 'due/', limit, keysOnly: true, ...options })
    const jobs = (await range.toArray()).map(({ key, modRevision }) => ({ key, modRevision, ...parseDueKey(key) }))
    return { revision: range.revision!, jobs }
  }

  /** Waits for the first jobs that enter the index after a revision. None if the history no longer has them. */
  async firstAdded(revision: number, signal: AbortSignal): Promise<DueJob[]> {
    for await (const keys of this.#changesAfter(revision, 'due/', 'put', signal)) return keys.map(parseDueKey)
    return []
  }

  /**
   * Claims up to `jobsPerTransaction` jobs; null for each one that another worker was faster at. Rejects with FENCED if
   * the registration is gone. With `isRetry`, an earlier call for these candidates may have been applied, in which case
   * this one returns those claims.
   */
  async claim(
    candidates: readonly Candidate[],
    registration: Registration,
    isRetry: boolean
  ): Promise<(Claim | null)[]> {
    try {
      return await this.#claimTogether(candidates, registration, isRetry)
    } catch (error) {
      // The data of the jobs can exceed what one transaction may read.
      if (candidates.length === 1 || !(error instanceof StrettoError && error.code === 'TOO_LARGE')) throw error
      return (await Promise.all(candidates.map(each => this.claim([each], registration, isRetry)))).flat()
    }
  }

  /** False if the claim has ended before. Completions of one turn of the event loop share a transaction. */
  complete(claim: Claim): Promise<boolean> {
    const { id, record } = claim
    // A quota can refuse the lease of a remembered id, which must not fail other completions.
    if (record.rememberMs > 0) return this.#endClaim(claim, op.put(jobKey(id), nothing, { ttl: record.rememberMs }))
    if (this.#completions === null || this.#completions.steps.length === jobsPerTransaction)
      this.#completions = this.#gatherCompletions()
    const { steps, committed } = this.#completions
    const at = steps.push(endOf(claim, op.delete(jobKey(id)))) - 1
    return committed.then(responses => responses[at]!.succeeded)
  }

  /** Completes the job together with the writes of `body`. Rejects with FENCED if the claim has ended before. */
  completeWith<T>(
    { id, key, token, record }: Claim,
    body: (tx: Transaction<Uint8Array>) => Promise<T> | T,
    options: CallOptions
  ): Promise<T> {
    const fencing = { key: this.namespace.toStoredKey(key), fencingToken: token }
    const run = (tx: Transaction<Uint8Array>): Promise<T> | T => {
      tx.delete(key)
      if (record.rememberMs === 0) tx.delete(jobKey(id))
      else tx.put(jobKey(id), nothing, { ttl: record.rememberMs })
      return body(tx)
    }
    return this.store.transact(run, { ...options, fencing })
  }

  /** Returns the job to the queue, or makes it dead. False if the claim has ended before. */
  release(claim: Claim, { error, delayMs }: Release): Promise<boolean> {
    const { id, record } = claim
    const failure = error === null ? {} : { failures: record.failures + 1, error: error.slice(0, errorLengthMax) }
    const now = this.now()
    const next =
      delayMs === null ? { position: deadKey(id), time: now } : this.#due(id, delayMs === 0 ? null : now + delayMs)
    return this.#endClaim(
      claim,
      op.put(jobKey(id), encodeJob({ ...record, ...failure, ...next })),
      op.put(next.position, nothing)
    )
  }

  /** The claims of workers that are no longer registered. */
  async abandonedClaims(options: CallOptions): Promise<Claim[]> {
    // In this order: a worker that registers in between must not count as gone.
    const active = await this.store.range({ prefix: 'active/', keysOnly: true, ...options }).toArray()
    const locks = await this.store.range({ prefix: registrationsPrefix, keysOnly: true, ...options }).toArray()
    const registered = new Set(locks.map(({ key }) => key.slice(registrationsPrefix.length).split('\0', 1)[0]))
    const abandoned = active.filter(({ key }) => !registered.has(parseActiveKey(key).worker))
    const claims = await Promise.all(abandoned.map(({ key }) => this.#readClaim(key)))
    return claims.filter(claim => claim !== null)
  }

  /** Makes a dead job due, with all its attempts. False if no dead job has this id. */
  retry(id: string, options: CallOptions): Promise<boolean> {
    return this.store.transact(async tx => {
      const record = recordOf(await tx.get(jobKey(id)))
      if (record?.position !== deadKey(id)) return false
      const due = this.#due(id, null)
      tx.delete(record.position)
      tx.put(due.position, nothing)
      tx.put(jobKey(id), encodeJob({ ...record, ...due, failures: 0, error: null }))
      return true
    }, options)
  }

  /** False if the job is active, completed or unknown. */
  remove(id: string, options: CallOptions): Promise<boolean> {
    return this.store.transact(async tx => {
      const record = recordOf(await tx.get(jobKey(id)))
      if (record === null || (await tx.get(record.position)) === null) return false
      tx.delete(record.position)
      tx.delete(jobKey(id))
      return true
    }, options)
  }

  /**
   * Yields the keys below `prefix` that are put or deleted. The first list is empty: every change after it is reported,
   * so the caller reads the current state then. Ends if the watch has fallen behind the history.
   */
  async *changes(prefix: string, type: 'put' | 'delete', signal: AbortSignal): AsyncGenerator<readonly string[], void> {
    // A watch without a revision would delay the writes of the whole client until it has begun.
    const { revision } = await this.store.read(prefix, { signal })
    yield []
    yield* this.#changesAfter(revision, prefix, type, signal)
  }

  async *#changesAfter(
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
      if (!(error instanceof StrettoError && error.code === 'COMPACTED')) throw error
    }
  }

  async #claimTogether(
    candidates: readonly Candidate[],
    { name, lock }: Registration,
    isRetry: boolean
  ): Promise<(Claim | null)[]> {
    const steps = candidates.map(({ id, key, modRevision }) =>
      when(
        cmp(key).modRevision.eq(modRevision),
        op.get(jobKey(id)),
        op.delete(key),
        op.put(activeKey(name, id), nothing)
      )
    )
    const { responses, revision } = await this.store
      .txn()
      .then(...steps)
      .commit({ fencing: lock })
    const claims: (Claim | null)[] = []
    for (const [at, { id }] of candidates.entries()) {
      const key = activeKey(name, id)
      const {
        succeeded,
        responses: [job]
      } = responses[at]!
      if (succeeded) claims.push(claimOf(id, key, revision, job as Entry<Uint8Array> | null))
      else claims.push(isRetry ? await this.#readClaim(key) : null)
    }
    return claims
  }

  #gatherCompletions(): Completions {
    const steps: Step[] = []
    const committed = new Promise<readonly TxnAnswer[]>(resolve =>
      this.env.defer(() => {
        if (this.#completions?.steps === steps) this.#completions = null
        resolve(this.#commit(steps))
      })
    )
    return { steps, committed }
  }

  async #endClaim(claim: Claim, ...writes: readonly Op<'put' | 'delete', Uint8Array>[]): Promise<boolean> {
    const [answer] = await this.#commit([endOf(claim, ...writes)])
    return answer!.succeeded
  }

  async #commit(steps: readonly Step[]): Promise<readonly TxnAnswer[]> {
    return (
      await this.store
        .txn()
        .then(...steps)
        .commit()
    ).responses
  }

  async #readClaim(key: string): Promise<Claim | null> {
    const { id } = parseActiveKey(key)
    const [active = null, job = null] = await this.store.getMany([key, jobKey(id)])
    return active === null ? null : claimOf(id, key, active.createRevision, job)
  }

  /** @param time - Null for immediately. */
  #due(id: string, time: number | null): Pick<JobRecord, 'position' | 'time'> {
    const now = this.now()
    this.#order = now === this.#orderedAt ? this.#order + 1 : 0
    this.#orderedAt = now
    const due = { id, time: Math.min(time ?? now, timeMax), isImmediate: time === null }
    return { position: dueKey(due, this.#order), time: due.time }
  }
}

function when(condition: Comparison<Uint8Array>, ...operations: readonly Op<OpKind, Uint8Array>[]): Step {
  // oxlint-disable-next-line unicorn/no-thenable -- the first branch of a transaction
  return op.txn({ if: [condition], then: operations })
}

function endOf({ key, token }: Claim, ...writes: readonly Op<'put' | 'delete', Uint8Array>[]): Step {
  return when(cmp(key).createRevision.eq(token), op.delete(key), ...writes)
}

export function recordOf(entry: Entry<Uint8Array> | null): JobRecord | null {
  return entry === null ? null : decodeJob(entry.value)
}

/** Null if something other than a queue has deleted the record: there is no job to run then. */
function claimOf(id: string, key: string, token: number, job: Entry<Uint8Array> | null): Claim | null {
  const record = recordOf(job)
  return record === null ? null : { id, key, token, record }
}
