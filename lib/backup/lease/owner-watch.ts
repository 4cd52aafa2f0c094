// Decides whether the owner of a continuous backup has stopped, so that another cluster may take the backup over.
//
// There are two proofs: the owner has closed its generation, or its sign of life stays unchanged for several intervals.
// The intervals are measured on the clock of the observer, and only while the store answers it: a store that is down
// silences the owner as well.
import type { Env } from '../../base/env.ts'
import { listStates } from '../objects/catalog.ts'
import {
  type BackupHead,
  type Generation,
  isGenerationClosed,
  readBackupHead,
  readRestoreMark
} from '../objects/lineage.ts'
import { firstLayoutOf, generationPrefix } from '../objects/object-names.ts'
import { hasOtherSecret, type PeerSecrets } from '../objects/secret-fingerprints.ts'
import { type BackupPace, intervals } from '../pace.ts'
import type { ObjectStore } from '../stores/object-store.ts'

/**
 * `running`: it has written since the watch began, and has not been silent for long. `foreign`: it has another peer
 * secret, so the observer never takes over.
 */
export type OwnerState = 'stopped' | 'running' | 'foreign' | 'unknown'

interface WatchTerms {
  /**
   * The observer may have lost the claim to the owner, so the owner's restore counts as a sign of life. And the owner
   * does not return after a close, so a head that adds nothing to the closed one is a delayed write.
   */
  readonly isEphemeral?: boolean
  /** The secrets of the observer. If they are absent, every owner may be taken over. */
  readonly secrets?: PeerSecrets
}

interface Sighting {
  readonly head: BackupHead | null
  /** Changes whenever the owner writes. */
  readonly sign: string
  readonly isClosed: boolean
}

export function otherSecretReason(url: string, { cluster }: Generation): string {
  const advice = 'choose another location, give that secret as --old-peer-secret-file, or run stretto snapshot restore'
  return `${url} belongs to cluster ${cluster}, which has another peer secret: ${advice}`
}

/** Observes the signs of life of a backup's owner over time. */
export class OwnerWatch {
  readonly #store: ObjectStore
  readonly #env: Pick<Env, 'now'>
  readonly #pace: BackupPace
  readonly #terms: WatchTerms
  #owner = ''
  #last: Sighting | null = null
  #state: OwnerState = 'unknown'
  /** The name of the owner's last object in the first layout. */
  #lastLog = ''
  #silentSince = 0
  #seenAt = 0
  #hasSeenLife = false

  constructor(store: ObjectStore, env: Pick<Env, 'now'>, pace: BackupPace, terms: WatchTerms = {}) {
    this.#terms = terms
    this.#store = store
    this.#env = env
    this.#pace = pace
  }

  /** The owner has written since this watch began. */
  get hasSeenLife(): boolean {
    return this.#hasSeenLife
  }

  /** The owner had closed its generation at the last call of `observe`. */
  get isClosed(): boolean {
    return this.#last?.isClosed === true
  }

  get hasNoHead(): boolean {
    return this.#last?.head === null
  }

  /**
   * Reads the sign of life once. Call it at least once in each interval. `isReplaced`: an operator has created the
   * observing cluster from the owner's data.
   */
  async observe(generation: Generation, isReplaced = false): Promise<OwnerState> {
    const { headMs } = this.#pace
    const { isEphemeral = false, secrets } = this.#terms
    const askedAt = this.#env.now()
    const sighting = await this.#read(generation)
    const now = this.#env.now()
    const owner = generationPrefix(generation)
    const isNew = owner !== this.#owner
    const hasChanged = sighting.sign !== this.#last?.sign
    this.#hasSeenLife = !isNew && (this.#hasSeenLife || hasChanged)
    // Time without answers, or with slow ones, does not count as silence. A lease makes that less important.
    if (isNew || hasChanged || now - this.#seenAt > (isEphemeral ? 2 : 1) * headMs) this.#silentSince = now
    this.#owner = owner
    this.#last = sighting
    this.#seenAt = now
    const { silence, silenceIfReplaced, silenceOnceSeen } = intervals
    const wanted = this.#hasSeenLife ? silenceOnceSeen : isReplaced ? silenceIfReplaced : silence
    if (secrets !== undefined && hasOtherSecret(sighting.head, generation.cluster, secrets)) this.#state = 'foreign'
    else if (sighting.isClosed || askedAt - this.#silentSince >= wanted * headMs) this.#state = 'stopped'
    else this.#state = this.#hasSeenLife ? 'running' : 'unknown'
    return this.#state
  }

  /**
   * The sign with which the owner of this generation has stopped; null unless the last call of `observe` has found
   * that.
   */
  lastSignOf(generation: Generation): string | null {
    return this.#state === 'stopped' && this.#owner === generationPrefix(generation) ? this.#last!.sign : null
  }

  /** Whether the owner has not written since `sign` was seen. */
  async isUnchanged(generation: Generation, sign = this.#last?.sign): Promise<boolean> {
    return (await this.#read(generation)).sign === sign
  }

  async #read(generation: Generation): Promise<Sighting> {
    const { isEphemeral = false } = this.#terms
    const head = await readBackupHead(this.#store, generation)
    const uploads = generation.hasFirstLayout ? await this.#lastUploads(generation) : ''
    const isClosed = isEphemeral ? await isGenerationClosed(this.#store, generation, head) : head?.isClosed === true
    // A late head must not void the claim that follows a close.
    if (isEphemeral && isClosed) return { head, sign: `closed${uploads}`, isClosed }
    // A cluster that is still restoring has promised nothing yet.
    const mark = isEphemeral && head?.promised === 0 ? await readRestoreMark(this.#store) : null
    const restoring = mark?.cluster === generation.cluster ? mark.nonce : ''
    return { head, sign: JSON.stringify(head) + uploads + restoring, isClosed }
  }

  /** A leader of the release that writes the first layout has no sign of life but its uploads. */
  async #lastUploads(generation: Generation): Promise<string> {
    const { logPrefix, logsAfter } = firstLayoutOf(generation.cluster)
    const state = (await listStates(this.#store, generation)).at(-1)
    // Only the first listing is long: slow answers would never prove silence.
    const after = this.#lastLog.startsWith(logPrefix) ? this.#lastLog : logsAfter(state?.index ?? 0)
    this.#lastLog = (await this.#store.list(logPrefix, { after })).at(-1) ?? after
    return `${state?.parts[0]} ${this.#lastLog}`
  }
}
