// Decides whether the owner of a continuous backup has stopped, so that another cluster may take the backup over.
//
// There are two proofs: the owner has closed its generation, or its sign of life stays unchanged for several intervals.
// The intervals are measured on the clock of the observer, and only while the store answers it: a store that is down
// silences the owner as well.
import type { Env } from '../../base/env.ts'
import { listStates } from '../../storage/backup/copy-catalog.ts'
import { firstLayoutOf, generationPrefix } from '../../storage/backup/copy-names.ts'
import { type Generation, isGenerationClosed, readCopyHead, readRestoreMark } from '../../storage/backup/lineage.ts'
import type { ObjectStore } from '../../storage/backup/object-store.ts'
import type { CopyPace } from './copy-pace.ts'

/** `running`: it has written since the watch began, and has not been silent for long. */
export type OwnerState = 'stopped' | 'running' | 'unknown'

const silentIntervals = 3
/** A cluster that an operator has created to replace the owner serves already, and has no backup while it waits. */
const silentIntervalsIfReplaced = 1.5
/** An observer that waits for weeks beside a running owner would otherwise take over during its first short outage. */
const silentIntervalsOnceSeen = 15

/** Observes the signs of life of a backup's owner over time. */
export class OwnerWatch {
  readonly #store: ObjectStore
  readonly #env: Pick<Env, 'now'>
  readonly #pace: CopyPace
  readonly #isEphemeral: boolean
  #owner = ''
  #sign = ''
  /** The name of the owner's last object in the first layout. */
  #lastLog = ''
  #silentSince = 0
  #seenAt = 0
  #hasSeenLife = false

  /**
   * `isEphemeral`: the observer may have lost the claim to the owner, so the owner's restore counts as a sign of life.
   * And the owner does not return after a close, so a head that adds nothing to the closed one is a delayed write.
   */
  constructor(store: ObjectStore, env: Pick<Env, 'now'>, pace: CopyPace, { isEphemeral = false } = {}) {
    this.#isEphemeral = isEphemeral
    this.#store = store
    this.#env = env
    this.#pace = pace
  }

  /** The owner has written since this watch began. */
  get hasSeenLife(): boolean {
    return this.#hasSeenLife
  }

  /**
   * Reads the sign of life once. Call it at least once in each interval. `isReplaced`: an operator has created the
   * observing cluster from the owner's data.
   */
  async observe(generation: Generation, isReplaced = false): Promise<OwnerState> {
    const { headMs } = this.#pace
    const askedAt = this.#env.now()
    const { sign, isClosed } = await this.#read(generation)
    const now = this.#env.now()
    const owner = generationPrefix(generation)
    const isNew = owner !== this.#owner
    const hasChanged = sign !== this.#sign
    this.#hasSeenLife = !isNew && (this.#hasSeenLife || hasChanged)
    // Time without answers, or with slow ones, does not count as silence.
    if (isNew || hasChanged || now - this.#seenAt > headMs) this.#silentSince = now
    this.#owner = owner
    this.#sign = sign
    this.#seenAt = now
    const intervals = this.#hasSeenLife
      ? silentIntervalsOnceSeen
      : isReplaced
        ? silentIntervalsIfReplaced
        : silentIntervals
    if (isClosed || askedAt - this.#silentSince >= intervals * headMs) return 'stopped'
    return this.#hasSeenLife ? 'running' : 'unknown'
  }

  /** Whether the owner has not written since the last call of `observe`. */
  async isUnchanged(generation: Generation): Promise<boolean> {
    return (await this.#read(generation)).sign === this.#sign
  }

  async #read(generation: Generation): Promise<{ readonly sign: string; readonly isClosed: boolean }> {
    const head = await readCopyHead(this.#store, generation)
    const uploads = generation.hasFirstLayout ? await this.#lastUploads(generation) : ''
    // A cluster that is still restoring has no head yet.
    const mark = this.#isEphemeral && head === null ? await readRestoreMark(this.#store) : null
    const restoring = mark?.cluster === generation.cluster ? mark.nonce : ''
    const isClosed =
      head?.isClosed === true || (this.#isEphemeral && (await isGenerationClosed(this.#store, generation)))
    return { sign: JSON.stringify(head) + uploads + restoring, isClosed }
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
