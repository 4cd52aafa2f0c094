// Finds out from the continuous backup whether the cluster that owns it has ended. An ephemeral node without a cluster
// uses this to decide whether to keep looking for that cluster, or to create a new one from the backup.
import { StrettoError } from '../../base/errors/errors.ts'
import { errorText } from '../../base/errors/usage-error.ts'
import { findGenerationOf, type Generation, hasLaterRecord, readLineageEnd } from '../objects/lineage.ts'
import type { ObjectStore } from '../stores/object-store.ts'
import { canApply, isReservedForOther, readHandoverRequest } from './handover-request.ts'
import type { OwnerState, OwnerWatch } from './owner-watch.ts'

export type Vacancy =
  /** The last voter has uploaded everything and stopped, which proves that the cluster has ended. */
  | { readonly state: 'closed' }
  /** There is no backup, or its owner writes no heartbeats. A cluster without access to the store may still run. */
  | { readonly state: 'free' }
  /** The owner may be running, this node must not replace it, or the backup is reserved or cannot be read. */
  | { readonly state: 'taken'; readonly reason: string }

/** Another node has claimed the backup first. This one searches again, and joins the cluster of that node. */
export class BackupTakenError extends Error {}

/**
 * The error that ends an instance whose cluster is over. If it kept running, new instances would wait for its cluster
 * instead of restoring the backup.
 */
export function clusterEndedError(cluster: string): StrettoError {
  const text = `cluster ${cluster} has ended and closed the backup: start this instance again`
  return new StrettoError('STOPPED', text, { fate: 'not-applied' })
}

export function clusterReplacedError(cluster: string, successor: string): StrettoError {
  const text = `cluster ${successor} has taken the backup over from cluster ${cluster}: start this instance again`
  return new StrettoError('STOPPED', text, { fate: 'not-applied' })
}

/** Checks whether the continuous backup is free for a new cluster to take over. */
export class BackupVacancy {
  readonly #store: ObjectStore
  readonly #watch: OwnerWatch
  readonly #instance: number | undefined
  #owner: Generation | undefined
  /** The state of `#owner` at the last call of `read`. */
  #state: OwnerState | null = null

  /**
   * Pass the same `watch` to `takeBackup` later, so that it need not wait for the owner's silence a second time.
   * @param instance - Identifies this process in its requests for a handover. Without it, all requests are ignored.
   */
  constructor(store: ObjectStore, watch: OwnerWatch, instance?: number) {
    this.#instance = instance
    this.#store = store
    this.#watch = watch
  }

  /** Never rejects. Call it about once a second. */
  async read(): Promise<Vacancy> {
    const { url } = this.#store
    try {
      const owner = await this.#readOwner()
      if (owner === undefined) return { state: 'free' }
      const state = (this.#state = await this.#watch.observe(owner))
      if (state === 'stopped' && (await this.#isReserved(owner)))
        return { state: 'taken', reason: `leaving ${url} to another instance, which has asked for it` }
      if (state === 'stopped') return { state: this.#watch.isClosed ? 'closed' : 'free' }
      if (state === 'foreign') return { state: 'taken', reason: this.#watch.refusal! }
      const reason =
        state === 'running'
          ? `cluster ${owner.cluster} writes into ${url}, and this node has not reached it`
          : `making sure that cluster ${owner.cluster} no longer writes into ${url}`
      return { state: 'taken', reason }
    } catch (error) {
      return { state: 'taken', reason: `the backup cannot be read: ${errorText(error)}` }
    }
  }

  /**
   * Whether this cluster has closed its backup, was replaced, or has stopped writing heartbeats. False if the store
   * does not answer. Missing heartbeats are no proof, so only a node that has no data to lose may rely on this.
   */
  async hasEnded(cluster: string): Promise<boolean> {
    try {
      const owner = await this.#readOwner()
      if (owner?.cluster === cluster) return (await this.#watch.observe(owner)) === 'stopped'
      return (await findGenerationOf(this.#store, [], cluster)) !== null
    } catch {
      return false
    }
  }

  async #isReserved({ cluster }: Generation): Promise<boolean> {
    if (this.#instance === undefined) return false
    // A reservation only saves a restore, so an unreadable request must not keep the service down.
    const last = await readHandoverRequest(this.#store, cluster).catch(() => null)
    if (last === null || !canApply(last, this.#watch.neededVersion)) return false
    return isReservedForOther(last, this.#instance, this.#watch.isClosed, this.#watch.stoppedMs)
  }

  async #readOwner(): Promise<Generation | undefined> {
    const known = this.#owner
    const isNewest = known?.record === 'complete' && !(await hasLaterRecord(this.#store, known))
    if (isNewest && !this.#watch.hasNoHead) return known
    const found = (await readLineageEnd(this.#store)).at(-1)
    // Somebody may have emptied the location while its owner runs. The node then keeps watching the owner that it
    // knows, whose heartbeat will reappear.
    const mayRun = this.#state === 'running' || this.#state === 'unknown'
    this.#owner = found ?? (mayRun ? known : undefined)
    return this.#owner
  }
}
