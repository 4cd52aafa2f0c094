// Tells an ephemeral node what the continuous backup proves about its cluster. Such a node may begin a cluster alone,
// and must not wait for a cluster that has ended.
import { StrettoError } from '../../base/errors.ts'
import { errorText } from '../../base/usage-error.ts'
import { findGenerationOf, type Generation, hasLaterRecord, readLineageEnd } from '../objects/lineage.ts'
import type { ObjectStore } from '../stores/object-store.ts'
import { type OwnerState, type OwnerWatch, otherSecretReason } from './owner-watch.ts'

export type Vacancy =
  /** The last voter has uploaded everything and stopped, which proves that the cluster has ended. */
  | { readonly state: 'closed' }
  /** There is no backup, or its owner is silent. A cluster may still run, without access to the store. */
  | { readonly state: 'free' }
  /** The backup has an owner, or cannot be read. */
  | { readonly state: 'taken'; readonly reason: string }

/** Another node has claimed the backup first. This one searches again, and joins the cluster of that node. */
export class BackupTakenError extends Error {}

/** Ends an instance that has outlived its cluster. It would keep new instances from restoring the backup. */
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
  #owner: Generation | undefined
  /** What the watch has last said of that owner. */
  #state: OwnerState | null = null

  /** The claim uses the same `watch`, so that the owner's silence is waited for only once. */
  constructor(store: ObjectStore, watch: OwnerWatch) {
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
      if (state === 'stopped') return { state: this.#watch.isClosed ? 'closed' : 'free' }
      if (state === 'foreign') return { state: 'taken', reason: otherSecretReason(url, owner) }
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
   * Whether this cluster has closed its backup, was replaced, or is silent. False if the store does not answer. For a
   * node without data, which loses nothing if it ends too early.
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

  async #readOwner(): Promise<Generation | undefined> {
    const known = this.#owner
    const isNewest = known?.record === 'complete' && !(await hasLaterRecord(this.#store, known))
    if (isNewest && !this.#watch.hasNoHead) return known
    const found = (await readLineageEnd(this.#store)).at(-1)
    // An emptied location does not prove that its owner has stopped. One that runs writes its head again.
    const mayRun = this.#state === 'running' || this.#state === 'unknown'
    this.#owner = found ?? (mayRun ? known : undefined)
    return this.#owner
  }
}
