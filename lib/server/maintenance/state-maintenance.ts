// Maintains the state on disk: measures its size periodically, and compacts it when disk space is scarce.
import type { Cancel, Env } from '../../base/env.ts'
import type { ServerMachine } from '../../node/server-machine.ts'

const measureMs = 5_000
/** Deletes are on disk after this time, because the state is flushed within 3 s. */
const settledMs = 4_000
/** Interval of compactions while changes do not stop. */
const reclaimMs = 30_000

/** The periodic work on the files of the current state. */
export class StateMaintenance {
  /** Size of the state on disk, as it was last measured. */
  stateBytes = 0
  readonly #env: Env
  #machine: ServerMachine | null = null
  #measuring: Cancel | null = null
  /** The revisions at the last call of `reclaim`, and the time of their last change. */
  #seen = ''
  #seenAt = 0
  /** The revisions at the last compaction, and its time. */
  #reclaimed = ''
  #reclaimedAt = Number.NEGATIVE_INFINITY
  /** The last compaction has failed, perhaps because even its own files found no space. */
  #hasFailed = false

  constructor(env: Env) {
    this.#env = env
  }

  /** Replaces the machine; called at each start of the node. */
  setMachine(inUse: ServerMachine): void {
    this.#machine = inUse
    this.#reclaimed = ''
    this.#hasFailed = false
    this.#measure(inUse)
  }

  stop(): void {
    this.#machine = null
    this.#measuring?.()
  }

  /** Compacts the state once after each change, which frees the space of deleted data. Called while space is scarce. */
  async reclaim(): Promise<void> {
    const inUse = this.#machine
    if (inUse?.reclaim === undefined) return
    const now = this.#env.now()
    const state = `${inUse.revision()} ${inUse.compactedRevision()}`
    if (state !== this.#seen) {
      this.#seen = state
      this.#seenAt = now
    }
    const due = (now - this.#seenAt >= settledMs && !this.#hasFailed) || now - this.#reclaimedAt >= reclaimMs
    if (state === this.#reclaimed || !due) return
    this.#reclaimed = now - this.#seenAt >= settledMs ? state : ''
    try {
      await inUse.reclaim()
      this.#hasFailed = false
    } catch (error) {
      this.#reclaimed = ''
      this.#hasFailed = true
      throw error
    } finally {
      this.#reclaimedAt = this.#env.now()
    }
  }

  #measure(inUse: ServerMachine): void {
    this.#measuring?.()
    this.#measuring = this.#env.after(measureMs, () => {
      if (this.#machine !== inUse) return
      const measureAgain = (): void => {
        if (this.#machine === inUse) this.#measure(inUse)
      }
      void inUse
        .bytes()
        .then(bytes => (this.stateBytes = bytes))
        .then(measureAgain, measureAgain)
    })
  }
}
